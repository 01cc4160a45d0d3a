package tests

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"quorate"
)

// errBroken is what gRPC reports for a broken connection.
var errBroken = status.Error(codes.Unavailable, "transport is closing")

// errHeldUp is returned by a fault whose attempt counts as sent, but has not arrived.
var errHeldUp = errors.New("held up")

// A fault runs in place of one attempt at a write. send makes the attempt.
type fault func(key string, send func() error) error

// loseAnswer lets the server execute the write.
func loseAnswer(_ string, send func() error) error {
	_ = send()
	return errBroken
}

// A client is etcd's client with the dial option, and with a spy between that option and the
// network.
type client struct {
	*clientv3.Client
	t   *testing.T
	ctx context.Context

	mutex   sync.Mutex
	methods []string
	keys    []string
	faults  []fault
}

// patient is a long attempt timeout, so that a loaded machine causes no extra attempts in tests
// that count them.
var patient = quorate.AttemptTimeout(patience)

func (c *cluster) connect(options ...quorate.Option) *client {
	return connect(c.t, clientv3.Config{Endpoints: c.endpoints}, options...)
}

func connect(t *testing.T, config clientv3.Config, options ...quorate.Option) *client {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	t.Cleanup(cancel)
	c := &client{t: t, ctx: ctx}
	quiet := zap.NewProductionConfig()
	quiet.Level.SetLevel(zap.ErrorLevel)
	config.LogConfig = &quiet
	config.DialOptions = append(config.DialOptions,
		quorate.ExactlyOnce(options...), grpc.WithChainUnaryInterceptor(c.spy))
	var err error
	c.Client, err = clientv3.New(config)
	check(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func (c *client) spy(
	ctx context.Context, method string, request, reply any,
	conn *grpc.ClientConn, invoker grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	headers, _ := metadata.FromOutgoingContext(ctx)
	key := strings.Join(headers.Get("idempotency-key"), ",")
	send := func() error { return invoker(ctx, method, request, reply, conn, options...) }
	fault := c.note(method, key)
	if fault == nil {
		return send()
	}
	if err := fault(key, send); err != errHeldUp {
		return err
	}
	// This call has no effect, but it makes the call options record that a server was reached.
	_ = invoker(c.ctx, "/no.Such/Method", request, reply, conn, options...)
	return errBroken
}

// note records an attempt, and returns its fault, if it has one.
func (c *client) note(method, key string) (next fault) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.methods = append(c.methods, method)
	for _, write := range []string{
		"/Put", "/Txn", "/DeleteRange", "/LeaseGrant", "/LeaseRevoke",
		"/Lock", "/Unlock", "/Campaign", "/Proclaim", "/Resign",
	} {
		if strings.HasSuffix(method, write) {
			c.keys = append(c.keys, key)
			if len(c.faults) > 0 {
				next = c.faults[0]
				c.faults = c.faults[1:]
			}
		}
	}
	return next
}

// inject gives each of the next attempts at a write one of the faults.
func (c *client) inject(faults ...fault) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.faults = faults
}

// sent counts the attempts whose method contains part.
func (c *client) sent(part string) int {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return strings.Count(strings.Join(c.methods, " "), part)
}

// retries counts the attempts under a key that was sent before.
func (c *client) retries() (count int) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	wasSent := map[string]bool{}
	for _, key := range c.keys {
		if wasSent[key] && key != "" {
			count++
		}
		wasSent[key] = true
	}
	return count
}

func (c *client) lastKey() string {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.keys[len(c.keys)-1]
}

func sessionOf(key string) string { return strings.Split(key, "/")[0] }

func (c *client) put(key string) error {
	_, err := c.Put(c.ctx, key, "")
	return err
}

// executed returns how many times a key has been put.
func (c *client) executed(key string) int {
	response, err := c.Get(c.ctx, key)
	check(c.t, err)
	if len(response.Kvs) == 0 {
		return 0
	}
	return int(response.Kvs[0].Version)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if any(got) != any(want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// isUnknown checks that err reports an unknown outcome, with these causes.
func isUnknown(t *testing.T, err error, causes ...error) {
	t.Helper()
	for _, want := range append(causes, quorate.ErrUnknownOutcome) {
		if !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
}

func isUnprotected(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, quorate.ErrUnprotected) || errors.Is(err, quorate.ErrUnknownOutcome) {
		t.Fatalf("got %v, want %v", err, quorate.ErrUnprotected)
	}
}

// background runs work, and returns a function that waits for its result.
func background(work func() error) func() error {
	result := make(chan error, 1)
	go func() { result <- work() }()
	return func() error { return <-result }
}
