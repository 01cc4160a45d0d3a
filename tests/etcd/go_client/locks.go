package main

import (
	"strconv"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3lock/v3lockpb"
)

func newSession(client *clientv3.Client) *concurrency.Session {
	return must(concurrency.NewSession(client, concurrency.WithTTL(60)))
}

// mutexes increments with a get and a put, which loses updates unless the lock has only one holder.
// The client's own mutex and the Lock service must exclude each other.
func mutexes() {
	increment := func(client *clientv3.Client) {
		count := 0
		for _, entry := range must(client.Get(ctx, "count")).Kvs {
			count = must(strconv.Atoi(string(entry.Value)))
		}
		must(client.Put(ctx, "count", strconv.Itoa(count+1)))
	}
	atEveryMember(func(client *clientv3.Client) {
		session := newSession(client)
		mutex := concurrency.NewMutex(session, "mutex")
		service := v3lockpb.NewLockClient(client.ActiveConnection())
		for i := 0; i < 3; i++ {
			ok(mutex.Lock(ctx))
			increment(client)
			ok(mutex.Unlock(ctx))
			held := must(service.Lock(ctx, lockRequest("mutex", session)))
			increment(client)
			must(service.Unlock(ctx, &v3lockpb.UnlockRequest{Key: held.Key}))
		}
		ok(session.Close())
	})
	equal(read(connect("", endpoints...), "count"), []string{"count=18"})
}

// lockService passes a lock on when its holder's lease ends.
func lockService() {
	first, second := newSession(connect("", endpoints[0])), newSession(connect("", endpoints[1]))
	lock := func(session *concurrency.Session) string {
		service := v3lockpb.NewLockClient(session.Client().ActiveConnection())
		return string(must(service.Lock(ctx, lockRequest("service", session))).Key)
	}
	lock(first)
	granted := make(chan string, 1)
	go func() { granted <- lock(second) }()
	until(func() bool { return len(read(second.Client(), "service/", clientv3.WithPrefix())) == 2 })
	equal(len(granted), 0)
	ok(first.Close())
	key := <-granted
	equal(read(second.Client(), "service/", clientv3.WithPrefix()), []string{key + "="})
	ok(second.Close())
}

func lockRequest(name string, session *concurrency.Session) *v3lockpb.LockRequest {
	return &v3lockpb.LockRequest{Name: []byte(name), Lease: int64(session.Lease())}
}

func elections() {
	at := func(member int) *concurrency.Election {
		return concurrency.NewElection(newSession(connect("", endpoints[member])), "election")
	}
	first, second := at(0), at(1)
	ok(first.Campaign(ctx, "first"))
	leaders := at(2).Observe(ctx)
	next := func() string { return string((<-leaders).Kvs[0].Value) }
	equal(next(), "first")
	elected := make(chan error, 1)
	go func() { elected <- second.Campaign(ctx, "second") }()
	ok(first.Proclaim(ctx, "news"))
	equal(next(), "news")
	equal(len(elected), 0)
	ok(first.Resign(ctx))
	ok(<-elected)
	equal(next(), "second")
	equal(string(must(first.Leader(ctx)).Kvs[0].Value), "second")
}
