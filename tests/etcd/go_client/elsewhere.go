package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
)

// elsewhere checks that no call fails and no watch ends while the first node cannot serve.
//
// It prints "break the first node", and goes on when it has read what happened to that node.
func elsewhere() {
	client := connect("", endpoints...)
	// Each of these has its own stream, and the client opens streams at its nodes in turn.
	var watches []clientv3.WatchChan
	for i := 0; i < 6; i++ {
		watcher := clientv3.NewWatcher(client)
		watch := watcher.Watch(clientv3.WithRequireLeader(ctx), "last", clientv3.WithCreatedNotify())
		equal((<-watch).Created, true)
		watches = append(watches, watch)
	}
	alone := connect("", endpoints[0])
	fmt.Println("break the first node")
	fault := must(bufio.NewReader(os.Stdin).ReadString('\n'))

	var group sync.WaitGroup
	for i := 0; i < 4; i++ {
		group.Add(1)
		go func(key string) {
			defer group.Done()
			count(client, key)
		}(fmt.Sprint("count", i))
	}
	group.Wait()
	must(client.Put(ctx, "last", "one"))
	for _, watch := range watches {
		equal(events(watch, 1), []string{"PUT last=one"})
	}
	if fault == "cut off\n" {
		refused := <-alone.Watch(clientv3.WithRequireLeader(ctx), "last")
		equal(refused.Err(), rpctypes.ErrNoLeader)
	}
	must(alone.Status(ctx, endpoints[0]))
	fmt.Println("all passed")
}

// count writes a key twenty times, each time exactly once.
func count(client *clientv3.Client, key string) {
	for version := int64(1); version <= 20; version++ {
		call, cancel := context.WithTimeout(ctx, 30*time.Second)
		if version > 5 {
			call = clientv3.WithRequireLeader(call)
		}
		lease := must(client.Grant(call, 600)).ID
		must(client.Put(call, key, "", clientv3.WithLease(lease)))
		equal(must(client.Get(call, key)).Kvs[0].Version, version)
		cancel()
	}
	must(concurrency.NewSTM(client, func(stm concurrency.STM) error {
		stm.Put(key, stm.Get(key)+"done")
		return nil
	}))
}
