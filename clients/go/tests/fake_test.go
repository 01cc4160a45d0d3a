package tests

import (
	"context"
	"net"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A fake is a server that answers every call with an empty response, and opens sessions.
type fake struct {
	address string
	ttlMs   atomic.Uint64

	mutex  sync.Mutex
	counts map[string]int
	before hook
}

// A hook runs before a fake answers. It gets the last part of the method's name.
type hook func(ctx context.Context, method string) error

type opened struct {
	ID     uint64 `protobuf:"varint,1,opt,name=id,proto3"`
	TTLMs  uint64 `protobuf:"varint,2,opt,name=ttl_ms,proto3"`
	Window uint64 `protobuf:"varint,3,opt,name=window,proto3"`
}

func (*opened) Reset()         {}
func (*opened) String() string { return "" }
func (*opened) ProtoMessage()  {}

func startFake(t *testing.T) *fake {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	f := &fake{address: listener.Addr().String(), counts: map[string]int{}}
	f.ttlMs.Store(600_000)
	server := grpc.NewServer(grpc.UnknownServiceHandler(f.serve))
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return f
}

func (f *fake) serve(_ any, stream grpc.ServerStream) error {
	method, _ := grpc.MethodFromServerStream(stream)
	method = path.Base(method)
	if method == "Watch" {
		// The client then does without gRPC's health checks.
		return status.Error(codes.Unimplemented, "no streams")
	}
	if err := stream.RecvMsg(&ignored{}); err != nil {
		return err
	}
	f.mutex.Lock()
	f.counts[method]++
	before := f.before
	f.mutex.Unlock()
	if before != nil {
		if err := before(stream.Context(), method); err != nil {
			return err
		}
	}
	if method == "Open" {
		return stream.SendMsg(&opened{ID: 1, TTLMs: f.ttlMs.Load(), Window: 1024})
	}
	return stream.SendMsg(&ignored{})
}

func (f *fake) set(before hook) {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.before = before
}

func (f *fake) got(method string) int {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return f.counts[method]
}

// hold delays the answers to these methods until release is called.
func (f *fake) hold(methods ...string) (release func()) {
	released := make(chan struct{})
	f.set(func(ctx context.Context, method string) error {
		for _, held := range methods {
			if held == method {
				select {
				case <-released:
				case <-ctx.Done():
				}
			}
		}
		return status.FromContextError(ctx.Err()).Err()
	})
	return func() { close(released) }
}

func (f *fake) freeze() (thaw func()) {
	return f.hold("Check", "Range", "Txn", "Put", "Lock", "Compact")
}

// connectFakes returns once the client uses every fake.
func connectFakes(t *testing.T, options []grpc.DialOption, fakes ...*fake) *client {
	config := clientv3.Config{DialOptions: options}
	for _, f := range fakes {
		config.Endpoints = append(config.Endpoints, f.address)
	}
	c := connect(t, config, patient)
	for _, f := range fakes {
		c.readUntilUsed(f)
	}
	return c
}

func (c *client) readUntilUsed(f *fake) {
	before := f.got("Range")
	until(c.t, "the node is used", func() bool { c.readBriefly(); return f.got("Range") > before })
}

// readBriefly says whether a read with a short deadline has succeeded.
func (c *client) readBriefly() bool {
	ctx, cancel := context.WithTimeout(c.ctx, 200*time.Millisecond)
	defer cancel()
	_, err := c.Get(ctx, "a")
	return err == nil
}

func (c *client) writeBriefly() bool {
	ctx, cancel := context.WithTimeout(c.ctx, 200*time.Millisecond)
	defer cancel()
	_, err := c.Put(ctx, "a", "")
	return err == nil
}
