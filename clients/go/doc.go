// Package quorate adds exactly-once writes to etcd's own Go client:
//
//	config.DialOptions = append(config.DialOptions, quorate.ExactlyOnce())
//
// Each write, lock and unlock gets an idempotency key of its own, and is sent again under that key
// until a node answers or the context ends. The cluster executes a key at most once.
//
// If a server has no sessions, as with etcd, each write is sent only once. With RequireProtection,
// it is not sent at all.
//
// Reads and writes avoid a node that has stopped answering. The package does not import etcd's
// client, so it works with any version of that client.
//
// # Slow and frozen nodes
//
// etcd's client gives its calls to all nodes in turn, even to a frozen one. So the package probes
// a node that has owed an answer for half a second, also if the caller has cancelled the call.
// After two seconds of silence, or three round trips if that is longer, new calls avoid the node
// until it answers again. A slow node answers the probes, and stays in use. Once another node
// answers, the calls that wait at the silent node go on as follows:
//
//   - A read is sent again, up to three times for this reason. So is a write, lock or campaign with
//     an idempotency key.
//   - With [StreamFailover], etcd's client resumes watches and the renewals of leases elsewhere.
//     Without that option they stay, and the leases can expire.
//   - Any other call or stream waits until its context ends, because it may not be safe to repeat.
//
// The program example/deadline writes with a deadline of 200 ms, and prints how long writes
// failed.
//
// # Unknown outcomes
//
// [ErrUnknownOutcome] also matches its cause with errors.Is, but not with ==. Other causes than
// these, such as a token that was revoked before the retry, are only in the error's text:
//
//   - context.DeadlineExceeded or context.Canceled: the context ended.
//   - [ErrSessionExpired]: the session ended.
//   - [ErrReplyForgotten]: other code wrote in this session, so the session no longer keeps the
//     reply.
//   - rpctypes.ErrNoLeader, ErrTimeout, ErrLeaderChanged or ErrStopped: the server failed, and no
//     retry was allowed. With clientv3.WithRequireLeader, a write ends if its node has no leader.
//
// # The session
//
// The first write opens a session, and the opening goes on if that write is cancelled. The
// session is renewed until the client is closed, or has not written for ten minutes. It expires a
// minute after that, and a later write opens another. A token in a context's metadata gets a
// session of its own.
//
// At most limits.window writes (1,024) are under way, counted from the oldest unanswered one.
// Further writes wait for their turn. Each write tells the cluster which earlier writes were
// answered, so that the cluster frees their replies. After "too many requests", the package also
// limits the bytes of writes in flight.
//
// # Locks and elections
//
// Lock, Unlock, Campaign, Proclaim and Resign of etcd's services are sent again like writes. Lock
// and Campaign wait without a time limit for each attempt. After a silent node or a broken
// connection, they may join the wait queue again at its end. If the context ends, the unknown
// outcome has the code DeadlineExceeded or Canceled.
//
// An Unlock or a Resign with an unknown outcome could still release a later lock. So the client's
// next Lock or Campaign first makes sure that the old call can no longer run. That needs an
// idempotency key, and does not cover the package concurrency. With that package, close the
// concurrency.Session and open a new one.
//
// # Writes without an idempotency key
//
// The writes below are sent once, and only the context limits their time. [ErrUnknownOutcome] is
// still reported, except for Grant and Revoke, which etcd's client repeats by itself. With
// [RequireProtection], these writes fail with [ErrUnprotected] instead.
//
//   - All writes to etcd, through etcd's gRPC proxy, and to a cluster that is too full for another
//     session. The client asks for a session again every 10 seconds, so it notices a move to
//     Quorate.
//   - A write of several log entries: a delete of over 10,000 keys, a put on a lease that has over
//     10,000 keys, or a write that returns over 3 MiB.
//
// [ExactlyOnce] adds no key to reads, a Txn that only reads, streams, Compact, changes to members
// and users, or a call that has an idempotency-key already.
//
// # Interceptors
//
// Every attempt with an idempotency key calls the gRPC service quorate.Retry, which only Quorate
// serves. Any other server refuses the call, and the client tries the next server. So a list of
// endpoints may mix nodes with proxies or etcd. Your later interceptors and the nodes'
// grpc_server_* metrics see that service.
//
// The probe is a call of grpc.health.v1.Health/Check that the node answers with NotFound. With
// [StreamFailover], a node whose streams are quiet gets two probes a second. Your later
// interceptors see the probes, and see each avoided node as a failed attempt. If an interceptor
// retries, or adds grpc.PerRPCCredentials to calls, put it before this package's options. Dialers
// and other credentials need no change.
//
// # Differences from Quorate's other clients
//
// The package sees calls, but not the leases, locks and connections of etcd's client. So Go
// differs from the rules for clients (clients/README.md) in these points:
//
//   - gRPC discards the reply to a cancelled call. The call's slot in the window is free at once,
//     and there is no way to resolve the call. Read the keys after [ErrUnknownOutcome].
//   - If the reply to a cancelled lock or campaign was on the way, its key stays for as long as the
//     lease. Another call with that lease may own the same key, so the package cannot delete it.
//     Revoke the lease, or close the concurrency.Session.
//   - A slow Grant returns the lease without renewing it. KeepAlive renews at once, and closes its
//     channel if the lease has ended. So wait for the first renewal.
//   - Renewals skip the package's window and limits, but share a socket with large writes. Use a
//     second client for bulk loads on a narrow link.
//   - A lost lease can be signalled late. Its time to live counts from a renewal's reply, and is
//     checked once a second. Go's clock on Linux also leaves out suspended time. Guard writes with
//     Mutex.IsOwner.
//   - A Mutex does not watch its own key, and Unlock reports no loss. Guard writes, and watch
//     Session.Done.
//   - A call cannot try a new token first, and a stream cannot change its token. Use [TokenFile],
//     and put only valid tokens in the file.
//   - Close releases no lock, and closes the connection before the package could end the session.
//     First close each concurrency.Session, and call [CloseSession].
//   - A dropped client's connections stay open without a warning, because gRPC's goroutines refer
//     to them. Only its session expires. Call Close.
package quorate
