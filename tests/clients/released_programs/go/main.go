// A program written for the Go module of version 0.9.0. It uses every exported name, and must never
// be changed. .ci/go builds it with today's module. Its arguments are the address of a node, the
// file of a token, and the address of an etcd.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"quorate"
)

var (
	exactlyOnce       func(...quorate.Option) grpc.DialOption       = quorate.ExactlyOnce
	attemptTimeout    func(time.Duration) quorate.Option            = quorate.AttemptTimeout
	closeSession      func(context.Context, *grpc.ClientConn) error = quorate.CloseSession
	requireProtection func() quorate.Option                         = quorate.RequireProtection
	streamFailover    func() grpc.DialOption                        = quorate.StreamFailover
	tokenFile         func(string) (grpc.DialOption, error)         = quorate.TokenFile

	causes = []error{quorate.ErrSessionExpired, quorate.ErrReplyForgotten}
)

// afterPut, if set, replaces the result of the next attempt at a put.
var afterPut func() error

func interfere(
	ctx context.Context, method string, request, reply any,
	conn *grpc.ClientConn, invoker grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	err := invoker(ctx, method, request, reply, conn, options...)
	if !strings.HasSuffix(method, "/Put") || afterPut == nil {
		return err
	}
	replace := afterPut
	afterPut = nil
	return replace()
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	token, err := tokenFile(os.Args[2])
	check(err)
	client := connect(os.Args[1], exactlyOnce(attemptTimeout(time.Minute), requireProtection()),
		grpc.WithChainUnaryInterceptor(interfere), streamFailover(), token)
	defer client.Close()
	loseAnswers(ctx, client)
	useStreams(ctx, client)
	check(closeSession(ctx, client.ActiveConnection()))

	etcd := connect(os.Args[3], exactlyOnce(requireProtection()))
	defer etcd.Close()
	_, refusal := etcd.Put(ctx, "released", "")
	found, err := etcd.Get(ctx, "released")
	check(err)
	fmt.Printf("unprotected: %v, keys: %d\n", errors.Is(refusal, quorate.ErrUnprotected), found.Count)
}

func connect(address string, options ...grpc.DialOption) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{address}, DialOptions: options})
	check(err)
	return client
}

func loseAnswers(ctx context.Context, client *clientv3.Client) {
	broken := status.Error(codes.Unavailable, "transport is closing")

	afterPut = func() error { return broken }
	_, err := client.Put(ctx, "released", "")
	check(err)

	brief, giveUp := context.WithCancel(ctx)
	defer giveUp()
	afterPut = func() error { giveUp(); return broken }
	_, err = client.Put(brief, "released", "")
	fmt.Println("unknown:", errors.Is(err, quorate.ErrUnknownOutcome))
	fmt.Println("canceled:", errors.Is(err, context.Canceled))
	for _, cause := range causes {
		fmt.Printf("%v: %v\n", cause, errors.Is(err, cause))
	}

	found, err := client.Get(ctx, "released")
	check(err)
	fmt.Println("writes:", found.Kvs[0].Version)
}

func useStreams(ctx context.Context, client *clientv3.Client) {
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
