// Uses a cluster of three nodes through etcd's Go client, and exits with 1 at the first wrong answer.
//
// Usage: go_client SNAPSHOT_FILE ENDPOINT..., or --elsewhere in place of the file (see elsewhere.go).
//
// It prints "kill the leader" once, and goes on when it has read a line.
package main

import (
	"context"
	"fmt"
	"os"
	"reflect"
	"runtime"
	"time"

	"go.etcd.io/etcd/clientv3"
)

// One deadline for everything, long enough for a busy machine.
var ctx context.Context

var endpoints []string

func main() {
	var cancel context.CancelFunc
	ctx, cancel = context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	endpoints = os.Args[2:]
	if os.Args[1] == "--elsewhere" {
		elsewhere()
		return
	}
	client := connect("", endpoints...)
	keys(client)
	transactions(client)
	watches(client)
	leases(client)
	mutexes()
	lockService()
	elections()
	members(client)
	saveSnapshot(os.Args[1])
	failover(client)
	users(client)
	fmt.Println("all passed")
}

// connect logs in if there is a user, whose password is its name.
func connect(user string, to ...string) *clientv3.Client {
	config := clientv3.Config{Endpoints: to, DialTimeout: 30 * time.Second, Username: user, Password: user}
	return must(clientv3.New(config))
}

func must[T any](result T, err error) T {
	if err != nil {
		fail(err)
	}
	return result
}

func ok(err error) {
	if err != nil {
		fail(err)
	}
}

func equal[T any](got, want T) {
	if !reflect.DeepEqual(got, want) {
		fail(fmt.Sprintf("got %v, want %v", got, want))
	}
}

// fail prints the reason with the file and line that called the failing check, and exits.
func fail(reason any) {
	_, file, line, _ := runtime.Caller(2)
	fmt.Fprintf(os.Stderr, "%s:%d: %v\n", file, line, reason)
	os.Exit(1)
}

// until polls a condition.
func until(isDone func() bool) {
	for !isDone() {
		if ctx.Err() != nil {
			fail("the condition never held")
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// read returns the entries of a key or range as "key=value".
func read(client *clientv3.Client, key string, options ...clientv3.OpOption) []string {
	var entries []string
	for _, entry := range must(client.Get(ctx, key, options...)).Kvs {
		entries = append(entries, fmt.Sprintf("%s=%s", entry.Key, entry.Value))
	}
	return entries
}

// events returns the next events of a watch as "PUT key=value".
func events(watch clientv3.WatchChan, count int) []string {
	var received []string
	for len(received) < count {
		response, isOpen := <-watch
		ok(response.Err())
		equal(isOpen, true)
		for _, event := range response.Events {
			received = append(received, fmt.Sprintf("%s %s=%s", event.Type, event.Kv.Key, event.Kv.Value))
		}
	}
	return received
}
