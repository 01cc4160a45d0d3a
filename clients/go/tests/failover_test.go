package tests

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"quorate"
)

// A load is writers that each put their own key again and again.
type load struct {
	client       *client
	isEnding     atomic.Bool
	results      []func() error
	acknowledged [16]atomic.Int64
	unknown      [16]atomic.Int64
}

func startLoad(c *client) *load {
	l := &load{client: c}
	for writer := range l.acknowledged {
		writer := writer
		l.results = append(l.results, background(func() error { return l.write(writer) }))
	}
	return l
}

func (l *load) write(writer int) error {
	for !l.isEnding.Load() {
		if err := l.client.put(fmt.Sprint(writer)); err == nil {
			l.acknowledged[writer].Add(1)
		} else if errors.Is(err, quorate.ErrUnknownOutcome) {
			l.unknown[writer].Add(1)
		} else {
			return err
		}
	}
	return nil
}

// advance waits until every writer has completed a write that began after this call.
func (l *load) advance() {
	var goals []int64
	for writer := range l.acknowledged {
		goals = append(goals, l.acknowledged[writer].Load()+2)
	}
	for writer, goal := range goals {
		until(l.client.t, "a writer goes on", func() bool { return l.acknowledged[writer].Load() >= goal })
	}
}

// finish checks that no write was lost or doubled, and returns how many had an unknown outcome.
func (l *load) finish() (unknown int64) {
	t := l.client.t
	l.isEnding.Store(true)
	var acknowledged int64
	for writer, result := range l.results {
		check(t, result())
		least := l.acknowledged[writer].Load()
		most := least + l.unknown[writer].Load()
		if got := int64(l.client.executed(fmt.Sprint(writer))); got < least || got > most {
			t.Fatalf("writer %d: %d writes were executed, want %d to %d", writer, got, least, most)
		}
		acknowledged += least
		unknown += most - least
	}
	t.Logf("%d acknowledged, %d unknown, %d retries", acknowledged, unknown, l.client.retries())
	return unknown
}

func TestWritesRunOnceThroughKilledLeaders(t *testing.T) {
	t.Parallel()
	cluster := start(t, 3, "")
	c := cluster.connect()
	load := startLoad(c)
	for kills := 0; kills < 3 || c.retries() == 0 && kills < 10; kills++ {
		load.advance()
		leader := cluster.leader()
		cluster.kill(leader)
		load.advance()
		cluster.start(leader, current(t))
	}
	equal(t, "unknown outcomes", load.finish(), 0)
	equal(t, "has retried", c.retries() > 0, true)
}

func TestWritesRunOnceAndGoOnWhileTheLeaderIsFrozen(t *testing.T) {
	t.Parallel()
	// With such a small window, the other writers would soon overtake a write that is stuck at the
	// frozen node.
	cluster := start(t, 3, "[limits]\nwindow = 16\n")
	c := cluster.connect()
	load := startLoad(c)
	load.advance()
	leader := cluster.leader()
	cluster.freeze(leader)
	load.advance()
	cluster.thaw(leader)
	load.advance()
	equal(t, "unknown outcomes", load.finish(), 0)
	equal(t, "has retried", c.retries() > 0, true)
}

func TestWatchesAndRenewalsLeaveAFrozenLeader(t *testing.T) {
	t.Parallel()
	cluster := start(t, 3, "")
	leader := cluster.leader()
	c := connect(t, clientv3.Config{
		Endpoints:   []string{cluster.endpoints[leader]},
		DialOptions: []grpc.DialOption{quorate.StreamFailover()},
		DialTimeout: patience, // This also limits the wait for a lease's first renewal.
	})
	renew := func() {
		lease, err := c.Grant(c.ctx, 600)
		check(t, err)
		renewals, err := c.KeepAlive(c.ctx, lease.ID)
		check(t, err)
		equal(t, "is renewed", <-renewals != nil, true)
	}
	// All leases of a client share the stream that the first one opens.
	renew()
	watch := c.Watch(c.ctx, "a", clientv3.WithCreatedNotify())
	equal(t, "is created", (<-watch).Created, true)
	c.SetEndpoints(cluster.endpoints...)
	cluster.freeze(leader)
	check(t, c.put("a"))
	renew()
	equal(t, "events", len((<-watch).Events), 1)
}

func TestAWriteWaitsForTheQuorumUnlessItRequiresALeader(t *testing.T) {
	t.Parallel()
	cluster := start(t, 3, "")
	c := connect(t, clientv3.Config{Endpoints: cluster.endpoints[:1]})
	check(t, c.put("a"))
	cluster.kill(1)
	cluster.kill(2)
	waiting := background(func() error { return c.put("a") })
	until(t, "a write reports that there is no leader", func() bool {
		_, err := c.Put(clientv3.WithRequireLeader(c.ctx), "b", "")
		return err == rpctypes.ErrNoLeader
	})
	cluster.start(1, current(t))
	check(t, waiting())
	equal(t, "writes", c.executed("a"), 2)
}

func TestAWriteThatReachesNoNodeIsNotUnknown(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	c := cluster.connect()
	check(t, c.put("a"))
	cluster.kill(0)
	until(t, "the connection is gone", func() bool {
		return c.ActiveConnection().GetState().String() != "READY"
	})
	ctx, cancel := context.WithCancel(c.ctx)
	c.inject(func(_ string, send func() error) error {
		defer cancel()
		return send()
	})
	_, err := c.Put(ctx, "a", "")
	equal(t, "error", err, context.Canceled)
}

func TestTheExample(t *testing.T) {
	t.Parallel()
	output, err := exec.Command(program(t, "QUORATE_EXAMPLE"), start(t, 3, "").endpoints...).Output()
	equal(t, "output", string(output), "200 calls used 200 numbers\n")
	check(t, err)
}

func TestAProgramForTheReleasedModule(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	token := filepath.Join(cluster.folder, "token")
	check(t, os.WriteFile(token, []byte("any"), 0o600))
	command := exec.Command(program(t, "QUORATE_RELEASED_PROGRAM"),
		cluster.endpoints[0], token, startEtcd(t).endpoints[0])
	command.Stderr = os.Stderr
	output, err := command.Output()
	equal(t, "output", string(output), "unknown: true\ncanceled: true\n"+
		"quorate: the session has expired: false\n"+
		"quorate: the session has forgotten the reply: false\nwrites: 2\n"+
		"renewed: true, value: seen\nunprotected: true, keys: 0\n")
	check(t, err)
}
