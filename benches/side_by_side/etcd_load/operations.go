package main

import (
	"context"
	"fmt"
	"log"
	"math/rand"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
)

// A call does some work, checks its result, and returns how many units of work that was.
type call func() int

// Each operation prepares the call of one goroutine.
var operations = map[string]func(*clientv3.Client) call{
	"put": put, "get": get, "txn": txn, "list": list, "lock": lock, "watch": watch,
}

var background = context.Background()

func key(number int) string { return fmt.Sprintf("%08d", number) }

func anyKey() string { return key(rand.Intn(*keys)) }

func newValue() string { return strings.Repeat("v", *valueBytes) }

func expect(holds bool, what string) {
	if !holds {
		log.Fatal("expected ", what)
	}
}

// fill writes all keys.
func fill(client *clientv3.Client) {
	const writers = 64
	value := newValue()
	inParallel(writers, func(writer int) {
		for number := writer; number < *keys; number += writers {
			_, err := client.Put(background, key(number), value)
			check(err)
		}
	})
}

func put(client *clientv3.Client) call {
	value := newValue()
	return func() int {
		_, err := client.Put(background, anyKey(), value)
		check(err)
		return 1
	}
}

func get(client *clientv3.Client) call {
	return func() int {
		reply, err := client.Get(background, anyKey())
		check(err)
		expect(len(reply.Kvs) == 1 && len(reply.Kvs[0].Value) == *valueBytes, "the value")
		return 1
	}
}

// txn checks one revision and writes two keys, as `quorate bench txn` does.
func txn(client *clientv3.Client) call {
	value := newValue()
	return func() int {
		reply, err := client.Txn(background).
			If(clientv3.Compare(clientv3.ModRevision("absent"), "=", 0)).
			Then(clientv3.OpPut("a"+anyKey(), value), clientv3.OpPut("b"+anyKey(), value)).Commit()
		check(err)
		expect(reply.Succeeded, "the condition to hold")
		return 1
	}
}

func list(client *clientv3.Client) call {
	return func() int {
		reply, err := client.Get(background, *prefix, clientv3.WithPrefix())
		check(err)
		expect(len(reply.Kvs) == *keys, "all keys")
		return *keys
	}
}

var holders atomic.Int32

func lock(client *clientv3.Client) call {
	session, err := concurrency.NewSession(client)
	check(err)
	mutex := concurrency.NewMutex(session, fmt.Sprint("lock", *outstanding))
	return func() int {
		check(mutex.Lock(background))
		expect(holders.Add(1) == 1, "one holder")
		holders.Add(-1)
		check(mutex.Unlock(background))
		return 1
	}
}

// watch writes 100 times a second, as `quorate bench watch` does, and counts the events.
func watch(client *clientv3.Client) call {
	streams := make([]clientv3.WatchChan, *watchers)
	for i := range streams {
		streams[i] = client.Watch(background, "watched/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		expect((<-streams[i]).Created, "a new watch")
	}
	value := newValue()
	pace := time.NewTicker(10 * time.Millisecond)
	return func() int {
		<-pace.C
		_, err := client.Put(background, "watched/"+anyKey(), value)
		check(err)
		for _, stream := range streams {
			expect(len((<-stream).Events) == 1, "one event")
		}
		return len(streams)
	}
}
