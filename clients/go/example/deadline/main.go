// Writes every 100 ms with a deadline of 200 ms, and prints for how long writes failed. Freeze a
// node with `kill -STOP` while it runs. The arguments are the endpoints and the seconds to run:
//
//	go mod tidy
//	go run . 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103 20
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"quorate"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: deadline HOST:PORT,HOST:PORT,... SECONDS")
	}
	duration, err := time.ParseDuration(os.Args[2] + "s")
	if err != nil {
		log.Fatalf("%q is not a number of seconds", os.Args[2])
	}
	config := clientv3.Config{Endpoints: strings.Split(os.Args[1], ",")}
	config.DialOptions = append(config.DialOptions, quorate.ExactlyOnce())
	client, err := clientv3.New(config)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	// The first write also connects and opens the session, so it is not measured.
	if err := write(client, 10*time.Second); err != nil {
		log.Fatal(err)
	}

	var writes, failures int
	var firstFailure, lastFailure time.Time
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for end := time.Now().Add(duration); time.Now().Before(end); <-ticker.C {
		writes++
		if began := time.Now(); write(client, 200*time.Millisecond) != nil {
			if failures++; failures == 1 {
				firstFailure = began
			}
			lastFailure = time.Now()
		}
	}
	seconds := lastFailure.Sub(firstFailure).Seconds()
	fmt.Printf("writes failed for %.1f s (%d of %d)\n", seconds, failures, writes)
}

func write(client *clientv3.Client, deadline time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), deadline)
	defer cancel()
	_, err := client.Put(ctx, "example/heartbeat", time.Now().String())
	return err
}
