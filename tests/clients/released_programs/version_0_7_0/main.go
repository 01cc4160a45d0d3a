// A program written for the Go module of version 0.7.0. It uses the name that is new there, and must
// never be changed. .ci/go builds it with today's module. It watches a write of its own.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"quorate"
)

var streamFailover func() grpc.DialOption = quorate.StreamFailover

func main() {
	options := []grpc.DialOption{quorate.ExactlyOnce(), streamFailover()}
	client, err := clientv3.New(clientv3.Config{Endpoints: os.Args[1:], DialOptions: options})
	check(err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	lease, err := client.Grant(ctx, 600)
	check(err)
	renewals, err := client.KeepAlive(ctx, lease.ID)
	check(err)
	written, err := client.Put(ctx, "released", "seen", clientv3.WithLease(lease.ID))
	check(err)
	change := <-client.Watch(ctx, "released", clientv3.WithRev(written.Header.Revision))
	check(change.Err())
	fmt.Printf("renewed: %v, value: %s\n", (<-renewals).ID == lease.ID, change.Events[0].Kv.Value)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
