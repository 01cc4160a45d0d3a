// Eight workers each take 25 numbers from a counter. Kill or freeze a node while they run: no
// worker sees an error, and no number is skipped.
//
//	go mod tidy
//	go run . 127.0.0.1:7101 127.0.0.1:7102 127.0.0.1:7103
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate"
)

const workers, rounds = 8, 25

func main() {
	config := clientv3.Config{Endpoints: os.Args[1:], DialTimeout: 5 * time.Second}
	config.DialOptions = append(config.DialOptions, quorate.ExactlyOnce())
	client, err := clientv3.New(config)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	first := nextNumber(client)
	var group sync.WaitGroup
	for worker := 0; worker < workers; worker++ {
		group.Add(1)
		go func() {
			defer group.Done()
			for round := 0; round < rounds; round++ {
				nextNumber(client)
			}
		}()
	}
	group.Wait()
	used := nextNumber(client) - first - 1
	fmt.Printf("%d calls used %d numbers\n", workers*rounds, used)
	if used != workers*rounds {
		os.Exit(1)
	}
}

// nextNumber counts with a key's version, so a write that ran twice would skip a number.
func nextNumber(client *clientv3.Client) int64 {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	const key = "example/invoices"
	response, err := client.Txn(ctx).Then(clientv3.OpPut(key, ""), clientv3.OpGet(key)).Commit()
	if errors.Is(err, quorate.ErrUnknownOutcome) {
		log.Fatal("a number may have been used: ", err)
	} else if err != nil {
		log.Fatal("no number was used: ", err)
	}
	return response.Responses[1].GetResponseRange().Kvs[0].Version
}
