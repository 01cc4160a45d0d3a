package tests

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"quorate"
)

func TestAnIdleSessionOutlivesItsTimeToLive(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "[session]\nttl_ms = 9_000\n")
	c := cluster.connect(patient)
	check(t, c.put("a"))
	// Open a younger session that nobody renews. Once it expires, the first session's time to live has
	// passed too.
	equal(t, "opened", cluster.ask(0, "POST", "/v1/session", new(any)), true)
	until(t, "the younger session expires", func() bool { return cluster.status(0).Sessions < 2 })
	c.inject(loseAnswer)
	check(t, c.put("a"))
	equal(t, "sessions", c.sent("/Open"), 1)
	equal(t, "writes", c.executed("a"), 2)
}

func TestAnExpiredSessionIsReplacedUnlessAWriteIsInDoubt(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	c := cluster.connect(patient)
	check(t, c.put("a"))
	cluster.endSession(c.lastKey())
	check(t, c.put("a"))

	c.inject(func(key string, send func() error) error {
		defer cluster.endSession(key)
		return loseAnswer(key, send)
	})
	err := c.put("a")
	isUnknown(t, err, quorate.ErrSessionExpired)
	equal(t, "is forgotten", errors.Is(err, quorate.ErrReplyForgotten), false)
	check(t, c.put("a"))
	equal(t, "writes", c.executed("a"), 4)
}

func TestAForgottenReplyIsNotAnExpiredSession(t *testing.T) {
	t.Parallel()
	c := start(t, 1, "[limits]\nwindow = 1\n").connect(patient)
	c.inject(func(key string, send func() error) error {
		check(t, send())
		overtaking := metadata.AppendToOutgoingContext(c.ctx, "idempotency-key", sessionOf(key)+"/9")
		_, err := c.Put(overtaking, "b", "")
		check(t, err)
		return errBroken
	})
	err := c.put("a")
	isUnknown(t, err, quorate.ErrReplyForgotten)
	equal(t, "is expired", errors.Is(err, quorate.ErrSessionExpired), false)
	check(t, c.put("a"))
	equal(t, "writes", c.executed("a"), 2)
}

func TestNoWriteIsOvertakenBeyondTheWindow(t *testing.T) {
	t.Parallel()
	c := start(t, 1, "[limits]\nwindow = 4\n").connect(patient)
	c.inject(func(_ string, send func() error) error {
		check(t, send())
		for overtaking := 0; overtaking < 3; overtaking++ {
			check(t, c.put("fast"))
		}
		ctx, cancel := context.WithTimeout(c.ctx, 300*time.Millisecond)
		defer cancel()
		_, err := c.Put(ctx, "fast", "")
		equal(t, "the write beyond the window", err, context.DeadlineExceeded)
		return errBroken
	})
	check(t, c.put("slow"))
	var results []func() error
	for len(results) < 100 {
		results = append(results, background(func() error { return c.put("fast") }))
	}
	for _, result := range results {
		check(t, result())
	}
	equal(t, "slow writes", c.executed("slow"), 1)
	equal(t, "fast writes", c.executed("fast"), 103)
}

func TestAClusterWithoutQuotaForASessionGetsEachWriteOnce(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "[limits]\nsessions = 1\n")
	check(t, cluster.connect(patient).put("a"))
	c := cluster.connect(patient)
	check(t, c.put("a"))
	c.inject(loseAnswer)
	isUnknown(t, c.put("a"))
	isUnprotected(t, cluster.connect(patient, quorate.RequireProtection()).put("a"))
	equal(t, "writes", c.executed("a"), 3)
}

func TestCloseSessionEndsItAtOnce(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	c := cluster.connect(patient)
	check(t, c.put("a"))
	check(t, quorate.CloseSession(c.ctx, c.ActiveConnection()))
	equal(t, "sessions", cluster.status(0).Sessions, 0)
	check(t, c.put("a"))
	equal(t, "sessions", cluster.status(0).Sessions, 1)
}

// isRunning says whether a goroutine is in this function of the module.
func isRunning(function string) bool {
	stacks := make([]byte, 1<<20)
	return strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "\nquorate."+function)
}

// This test is not parallel, so no other client's goroutines are running.
func TestOnlyAnUnusedSessionStopsBeingRenewed(t *testing.T) {
	var renewals atomic.Int64
	// Renewals are answered here, because no real call is sure to meet so short a time limit.
	hurry := func(
		ctx context.Context, method string, request, reply any,
		conn *grpc.ClientConn, invoker grpc.UnaryInvoker, options ...grpc.CallOption,
	) error {
		if strings.HasSuffix(method, "/Renew") {
			renewals.Add(1)
			return nil
		}
		return invoker(ctx, method, request, reply, conn, options...)
	}
	node := startFake(t)
	node.ttlMs.Store(30)
	c := connectFakes(t, []grpc.DialOption{grpc.WithChainUnaryInterceptor(hurry)}, node)
	release := node.hold("Lock")
	waiter := background(func() error { _, err := c.lock(c.ctx, 0); return err })
	until(t, "a waiter keeps its session", func() bool { return renewals.Load() > 40 })
	release()
	check(t, waiter())
	until(t, "the renewals end", func() bool { return !isRunning("(*session).keepAlive") })
	check(t, c.put("a"))
	equal(t, "has a new session", node.got("Open") > 1, true)
}

// This test is not parallel, so no other client's goroutines are running.
func TestClosingTheClientEndsItsRenewalAndItsRetries(t *testing.T) {
	cluster := start(t, 1, "[session]\nttl_ms = 3_600_000\n")
	c := cluster.connect()
	check(t, c.put("a"))
	until(t, "the session is kept alive", func() bool { return isRunning("(*session).keepAlive") })
	cluster.freeze(0)
	retries := c.retries()
	result := background(func() error { return c.put("a") })
	until(t, "the write is retried", func() bool { return c.retries() > retries })
	c.Close()
	isUnknown(t, result())
	err := c.put("a")
	equal(t, fmt.Sprint(err), err != nil && !errors.Is(err, quorate.ErrUnknownOutcome), true)
	equal(t, "the context's error", c.ctx.Err(), nil)
	until(t, "no goroutine is left", func() bool { return !isRunning("") })
}

func TestEachWriteAcknowledgesTheEarlierOnes(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	c := cluster.connect(patient)
	check(t, c.put("a"))
	one := cluster.status(0).Parts.Replies
	for writes := 0; writes < 50; writes++ {
		check(t, c.put("a"))
	}
	equal(t, "a reply is counted", one > 0, true)
	equal(t, "only the last reply is kept", cluster.status(0).Parts.Replies < 2*one, true)
}

func TestASessionOpensAlthoughItsWriteWasCancelled(t *testing.T) {
	t.Parallel()
	node := startFake(t)
	c := connectFakes(t, nil, node)
	release := node.hold("Open")
	until(t, "a write is cancelled", func() bool { return !c.writeBriefly() && node.got("Open") > 0 })
	release()
	check(t, c.put("a"))
	equal(t, "sessions", node.got("Open"), 1)
	equal(t, "writes", node.got("Put"), 1)
}

func TestAWriteWhoseContextHasEndedIsNotSent(t *testing.T) {
	t.Parallel()
	c := connectFakes(t, nil, startFake(t))
	check(t, c.put("a"))
	ctx, cancel := context.WithCancel(c.ctx)
	cancel()
	for writes := 0; writes < 20; writes++ {
		_, err := c.Put(ctx, "a", "")
		equal(t, "error", err, context.Canceled)
	}
	equal(t, "attempts", c.sent("/Put"), 1)
}
