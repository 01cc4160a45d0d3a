package main

import (
	"strconv"
	"sync"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
)

func keys(client *clientv3.Client) {
	first := must(client.Put(ctx, "kv/a", "1")).Header.Revision
	must(client.Put(ctx, "kv/b", "2"))
	replaced := must(client.Put(ctx, "kv/a", "3", clientv3.WithPrevKV()))
	equal(string(replaced.PrevKv.Value), "1")
	equal(replaced.Header.Revision, first+2)
	equal(read(client, "kv/", clientv3.WithPrefix()), []string{"kv/a=3", "kv/b=2"})
	equal(read(client, "kv/", clientv3.WithPrefix(), clientv3.WithRev(first)), []string{"kv/a=1"})
	equal(read(client, "kv/", clientv3.WithLastCreate()...), []string{"kv/b=2"})
	equal(must(client.Delete(ctx, "kv/", clientv3.WithPrefix())).Deleted, 2)
	equal(read(client, "kv/", clientv3.WithPrefix()), nil)
	must(client.Compact(ctx, first+1))
	// A watch does not wait for the compaction, so a read at the same member comes first.
	atEveryMember(func(client *clientv3.Client) {
		_, err := client.Get(ctx, "kv/a", clientv3.WithRev(first))
		equal(err, rpctypes.ErrCompacted)
		tooOld := <-client.Watch(ctx, "kv/a", clientv3.WithRev(first))
		equal(tooOld.Err(), rpctypes.ErrCompacted)
	})
}

func transactions(client *clientv3.Client) {
	create := func(value string) *clientv3.TxnResponse {
		isMissing := clientv3.Compare(clientv3.CreateRevision("txn"), "=", 0)
		txn := client.Txn(ctx).If(isMissing).Then(clientv3.OpPut("txn", value))
		return must(txn.Else(clientv3.OpGet("txn")).Commit())
	}
	equal(create("0").Succeeded, true)
	second := create("9")
	equal(second.Succeeded, false)
	equal(string(second.Responses[0].GetResponseRange().Kvs[0].Value), "0")
	atEveryMember(func(client *clientv3.Client) {
		for i := 0; i < 5; i++ {
			must(concurrency.NewSTM(client, func(store concurrency.STM) error {
				store.Put("txn", strconv.Itoa(must(strconv.Atoi(store.Get("txn")))+1))
				return nil
			}, concurrency.WithAbortContext(ctx)))
		}
	})
	equal(read(client, "txn"), []string{"txn=15"})
}

func watches(client *clientv3.Client) {
	first := must(client.Put(ctx, "watch/a", "1")).Header.Revision
	watch := client.Watch(ctx, "watch/", clientv3.WithPrefix(), clientv3.WithRev(first))
	equal(events(watch, 1), []string{"PUT watch/a=1"})
	must(client.Txn(ctx).Then(clientv3.OpDelete("watch/a"), clientv3.OpPut("watch/b", "2")).Commit())
	equal(events(watch, 1), []string{"DELETE watch/a=", "PUT watch/b=2"})
}

func leases(client *clientv3.Client) {
	kept := must(client.Grant(ctx, 600)).ID
	short := must(client.Grant(ctx, 5)).ID
	must(client.Put(ctx, "lease/kept", "1", clientv3.WithLease(kept)))
	put := must(client.Put(ctx, "lease/short", "2", clientv3.WithLease(short)))
	watch := client.Watch(ctx, "lease/", clientv3.WithPrefix(), clientv3.WithRev(put.Header.Revision+1))
	equal((<-must(client.KeepAlive(ctx, kept))).TTL, 600)
	info := must(client.TimeToLive(ctx, kept, clientv3.WithAttachedKeys()))
	equal(info.GrantedTTL, 600)
	equal(info.Keys, [][]byte{[]byte("lease/kept")})
	equal(events(watch, 1), []string{"DELETE lease/short="})
	equal(must(client.Leases(ctx)).Leases, []clientv3.LeaseStatus{{ID: kept}})
	must(client.Revoke(ctx, kept))
	equal(events(watch, 1), []string{"DELETE lease/kept="})
	_, err := client.KeepAliveOnce(ctx, kept)
	equal(err, rpctypes.ErrLeaseNotFound)
}

// atEveryMember runs the work at all members at once, each time with a client of that member only.
func atEveryMember(work func(*clientv3.Client)) {
	var running sync.WaitGroup
	for _, endpoint := range endpoints {
		running.Add(1)
		go func(client *clientv3.Client) {
			defer running.Done()
			defer client.Close()
			work(client)
		}(connect("", endpoint))
	}
	running.Wait()
}
