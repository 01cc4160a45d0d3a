// A program written for the Go module of version 0.4.0. It uses every exported name, and must never
// be changed. .ci/go builds it with today's module, and runs it with the addresses of a cluster.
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
	exactlyOnce    func(...quorate.Option) grpc.DialOption       = quorate.ExactlyOnce
	attemptTimeout func(time.Duration) quorate.Option            = quorate.AttemptTimeout
	closeSession   func(context.Context, *grpc.ClientConn) error = quorate.CloseSession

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
	config := clientv3.Config{Endpoints: os.Args[1:]}
	config.DialOptions = []grpc.DialOption{
		exactlyOnce(attemptTimeout(time.Minute)), grpc.WithChainUnaryInterceptor(interfere),
	}
	client, err := clientv3.New(config)
	check(err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	broken := status.Error(codes.Unavailable, "transport is closing")

	afterPut = func() error { return broken }
	_, err = client.Put(ctx, "released", "")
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
	check(closeSession(ctx, client.ActiveConnection()))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
