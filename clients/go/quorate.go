// Package quorate adds exactly-once writes to etcd's own Go client:
//
//	config.DialOptions = append(config.DialOptions, quorate.ExactlyOnce())
//
// Each write, lock and unlock gets an idempotency key of its own, and is sent again under that key
// until a node answers or the context ends. The cluster executes a key at most once.
//
// If a server has no sessions, as with etcd, each write is sent only once. With RequireProtection,
// it is not sent at all. The package changes no read, and does not import etcd's client, so it
// works with any version of that client.
package quorate

import (
	"context"
	"reflect"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
)

// ExactlyOnce returns the dial option. Several clients may share it, and each gets its own session.
// Put it after any interceptor that retries, because it must see every attempt.
func ExactlyOnce(options ...Option) grpc.DialOption {
	i := &interceptor{attemptTimeout: time.Second, clients: map[*grpc.ClientConn]*client{}}
	for _, option := range options {
		option(i)
	}
	// WithUnaryInterceptor would replace etcd's own, which logs in again and retries reads.
	return grpc.WithChainUnaryInterceptor(i.intercept)
}

// An Option changes how ExactlyOnce works.
type Option func(*interceptor)

// AttemptTimeout sets how long a write waits for one node before it tries the next. After each
// attempt that times out, the limit grows by this much, so that a slow write still finishes. The
// default is one second. A timeout that is not positive is ignored.
func AttemptTimeout(timeout time.Duration) Option {
	return func(i *interceptor) {
		if timeout > 0 {
			i.attemptTimeout = timeout
		}
	}
}

// RequireProtection makes a write fail with ErrUnprotected if it cannot have an idempotency key.
// Without this option, such a write is sent once.
func RequireProtection() Option {
	return func(i *interceptor) { i.isStrict = true }
}

// CloseSession ends the session of a client whose writes are done; pass its ActiveConnection().
// Without this call, the session expires a minute after the client is closed. A later write opens
// a new session.
func CloseSession(ctx context.Context, conn *grpc.ClientConn) error {
	return conn.Invoke(ctx, closeMethod, &ownSessions{}, &message{})
}

// ownSessions is the request by which CloseSession reaches the interceptor of its connection.
type ownSessions struct{ message }

type interceptor struct {
	attemptTimeout time.Duration
	isStrict       bool

	mutex   sync.Mutex
	clients map[*grpc.ClientConn]*client
}

func (i *interceptor) intercept(
	ctx context.Context, method string, request, reply any,
	conn *grpc.ClientConn, invoker grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	_, isClosing := request.(*ownSessions)
	kind, isWrite := writes[method]
	isWrite = isWrite && len(outgoing(ctx, keyHeader)) == 0 && !onlyReads(reflect.ValueOf(request))
	if !isClosing && !isWrite {
		return invoker(ctx, method, request, reply, conn, options...)
	}
	sender := sender{conn: conn, invoker: invoker, options: options, step: i.attemptTimeout}
	if isClosing {
		return i.clientOf(conn).closeSessions(ctx, &sender)
	}
	w := write{sender: sender, kind: kind, method: method, request: request, reply: reply}
	return w.run(ctx, i.clientOf(conn))
}

func (i *interceptor) clientOf(conn *grpc.ClientConn) *client {
	i.mutex.Lock()
	defer i.mutex.Unlock()
	if i.clients[conn] == nil {
		lifetime, end := context.WithCancel(context.Background())
		i.clients[conn] = newClient(lifetime, conn, i.isStrict)
		go i.forgetWhenClosed(conn, end)
	}
	return i.clients[conn]
}

func (i *interceptor) forgetWhenClosed(conn *grpc.ClientConn, end context.CancelFunc) {
	for state := conn.GetState(); state != connectivity.Shutdown; state = conn.GetState() {
		conn.WaitForStateChange(context.Background(), state)
	}
	end()
	i.mutex.Lock()
	defer i.mutex.Unlock()
	delete(i.clients, conn)
}

func outgoing(ctx context.Context, header string) []string {
	headers, _ := metadata.FromOutgoingContext(ctx)
	return headers.Get(header)
}
