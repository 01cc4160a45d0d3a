// A program written for the Go module of version 0.5.0. It uses the names that are new there, and must
// never be changed. .ci/go builds it with today's module. It tries one write at each given address.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"quorate"
)

var requireProtection func() quorate.Option = quorate.RequireProtection

func main() {
	for _, address := range os.Args[1:] {
		write(address)
	}
}

func write(address string) {
	options := []grpc.DialOption{quorate.ExactlyOnce(requireProtection())}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, DialOptions: options})
	check(err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()

	_, refusal := client.Put(ctx, "released", "")
	found, err := client.Get(ctx, "released")
	check(err)
	fmt.Printf("unprotected: %v, keys: %d\n", errors.Is(refusal, quorate.ErrUnprotected), found.Count)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
