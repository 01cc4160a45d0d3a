package quorate

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errSilent ends an attempt at a silent node. It has the code of a broken connection.
var errSilent = status.Error(codes.Unavailable, "quorate: the node does not answer")

// A router keeps the calls of one connection away from silent nodes. See monitor.go for how it finds
// them.
type router struct {
	// lifetime ends when the connection is closed.
	lifetime context.Context
	// probe makes a call that every running server answers at once.
	probe starter

	// mutex also guards the fields of the nodes.
	mutex sync.Mutex
	nodes map[string]*node
}

func newRouter(lifetime context.Context, probe starter) *router {
	return &router{lifetime: lifetime, probe: probe, nodes: map[string]*node{}}
}

// A call is one attempt or one stream.
type call struct {
	router *router
	ctx    context.Context
	cancel context.CancelFunc
	// isMovable says that the call is repeated after errSilent, so it may be interrupted.
	isMovable     bool
	isInterrupted atomic.Bool
	// The router's mutex guards node and sent.
	node *node
	sent time.Time
}

// invoke makes one attempt.
func (r *router) invoke(
	ctx context.Context, isMovable bool, start starter, options []grpc.CallOption,
) error {
	c := r.newCall(ctx, isMovable)
	return c.end(c.begin(start, options))
}

func (r *router) newCall(ctx context.Context, isMovable bool) *call {
	c := &call{router: r, isMovable: isMovable}
	c.ctx, c.cancel = context.WithCancel(ctx)
	return c
}

// begin uses a silent node only if gRPC offers no other.
func (c *call) begin(start starter, options []grpc.CallOption) error {
	// gRPC may send a call although its context has ended.
	if c.ctx.Err() != nil {
		return ended(c.ctx)
	}
	if c.router.knowsSeveralNodes() {
		if err := startAt(c.ctx, c.joinUnlessSilent, start, options); err != errDeclined {
			return err
		}
	}
	return startAt(c.ctx, c.join, start, options)
}

func (c *call) joinUnlessSilent(address string) bool {
	return !c.router.isSilent(address) && c.join(address)
}

// join records that a node owes the call an answer. It accepts any node.
func (c *call) join(address string) bool {
	r := c.router
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if c.node != nil {
		delete(c.node.calls, c)
	}
	c.node = r.nodeAt(address)
	c.sent = time.Now()
	if !c.node.owes() {
		c.node.quietSince = c.sent
	}
	c.node.calls[c] = true
	if !c.node.isMonitored {
		c.node.isMonitored = true
		go r.monitor(c.node)
	}
	return true
}

// heard records a response.
func (c *call) heard() {
	c.router.mutex.Lock()
	defer c.router.mutex.Unlock()
	if c.node != nil {
		c.node.heard(time.Since(c.sent))
	}
}

// end records the call's result, and returns the error for its caller.
func (c *call) end(err error) error {
	defer c.cancel()
	if err == nil {
		c.heard()
	}
	c.router.mutex.Lock()
	defer c.router.mutex.Unlock()
	if c.node != nil {
		delete(c.node.calls, c)
		c.node.hasAbandoned = c.node.hasAbandoned || err != nil && c.ctx.Err() != nil
		c.node = nil
	}
	if c.isInterrupted.Load() && status.Code(err) == codes.Canceled {
		return errSilent
	}
	return err
}

func (r *router) isSilent(address string) bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.nodeAt(address).isSilent
}

func (r *router) knowsSeveralNodes() bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return len(r.nodes) > 1
}

// nodeAt needs the mutex.
func (r *router) nodeAt(address string) *node {
	if r.nodes[address] == nil {
		r.nodes[address] = &node{address: address, calls: map[*call]bool{}}
	}
	return r.nodes[address]
}
