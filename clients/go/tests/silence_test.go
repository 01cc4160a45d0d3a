package tests

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

func (c *client) untilBriefCallsSucceed() {
	until(c.t, "calls succeed in a row", func() bool {
		return c.writeBriefly() && c.readBriefly() && c.writeBriefly() && c.readBriefly()
	})
}

func TestShortDeadlinesLeaveASilentNodeUntilItAnswers(t *testing.T) {
	t.Parallel()
	node := startFake(t)
	c := connectFakes(t, nil, node, startFake(t))
	c.untilBriefCallsSucceed()
	before := node.got("Range") + node.got("Put")
	thaw := node.freeze()
	c.untilBriefCallsSucceed()
	// Each of these calls took 200 ms. Unlike the time, their number does not grow on a loaded machine.
	failed := node.got("Range") + node.got("Put") - before
	equal(t, "has left within 3 s", failed <= 15, true)
	thaw()
	c.readUntilUsed(node)
}

func TestOnlyCallsThatAreSafeToRepeatMoveFromASilentNode(t *testing.T) {
	t.Parallel()
	node := startFake(t)
	c := connectFakes(t, nil, node)
	thaw := node.freeze()
	send := func(method string, call func() error) func() error {
		defer until(t, "the call arrives", func() bool { return node.got(method) > 0 })
		return background(call)
	}
	staying := send("Compact", func() error { _, err := c.Compact(c.ctx, 1); return err })
	moving := []func() error{
		send("Txn", func() error { _, err := c.Txn(c.ctx).Then(clientv3.OpGet("a")).Commit(); return err }),
		send("Lock", func() error { _, err := c.lock(c.ctx, 0); return err }),
	}
	until(t, "the client looks for another node", func() bool { return c.sent("/Check") > 1 })
	equal(t, "attempts at the only node", node.got("Txn")+node.got("Lock"), 2)
	other := startFake(t)
	c.SetEndpoints(node.address, other.address)
	for _, result := range moving {
		check(t, result())
	}
	thaw()
	check(t, staying())
	equal(t, "repeated compactions", other.got("Compact"), 0)
}

func TestASlowNodeThatAnswersProbesStaysInUse(t *testing.T) {
	t.Parallel()
	node := startFake(t)
	c := connectFakes(t, nil, node, startFake(t))
	node.hold("Range")
	for rounds := 0; rounds < 15; rounds++ {
		c.readUntilUsed(node)
	}
}

func TestAFarNodeIsNotLeftAgainAndAgain(t *testing.T) {
	t.Parallel()
	node := startFake(t)
	c := connectFakes(t, nil, node, startFake(t))
	var isAwaited atomic.Bool
	node.set(func(ctx context.Context, method string) error {
		time.Sleep(2500 * time.Millisecond)
		if method == "Range" && ctx.Err() == nil {
			isAwaited.Store(true)
		}
		return nil
	})
	until(t, "a read waits for the far node", func() bool { c.executed("a"); return isAwaited.Load() })
}

type badge struct{}

func (badge) RequireTransportSecurity() bool { return false }
func (badge) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"badge": "1"}, nil
}

func TestTheProgramsOwnDialerAndCredentialsStay(t *testing.T) {
	t.Parallel()
	node := startFake(t)
	node.set(func(ctx context.Context, _ string) error {
		if headers, _ := metadata.FromIncomingContext(ctx); len(headers.Get("badge")) != 1 {
			return errors.New("no badge")
		}
		return nil
	})
	var hasDialed atomic.Bool
	c := connectFakes(t, []grpc.DialOption{
		grpc.WithDefaultCallOptions(grpc.PerRPCCredentials(badge{})),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			hasDialed.Store(true)
			return net.Dial("tcp", node.address)
		}),
	}, node)
	check(t, c.put("a"))
	equal(t, "has a key", c.lastKey() != "", true)
	equal(t, "has dialed", hasDialed.Load(), true)
}
