package tests

import (
	"errors"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func checkNoWriteIsRetried(t *testing.T, cluster *cluster) {
	c := cluster.connect(patient)
	check(t, c.put("a"))
	_, err := c.Put(c.ctx, "a", "", clientv3.WithLease(7))
	equal(t, "error", err, rpctypes.ErrLeaseNotFound)
	// etcd's client alone would send the write again after the last of these.
	failures := []error{errBroken, rpctypes.ErrGRPCTimeout, status.Error(codes.Canceled, "reset")}
	for _, failure := range failures {
		failure := failure
		c.inject(func(_ string, send func() error) error { _ = send(); return failure })
		err := c.put("a")
		isUnknown(t, err)
		equal(t, "is a timeout", errors.Is(err, rpctypes.ErrTimeout), failure == rpctypes.ErrGRPCTimeout)
	}
	equal(t, "attempts", c.sent("/Put"), 5)
	equal(t, "writes", c.executed("a"), 4)
	equal(t, "key", c.lastKey(), "")

	c.inject(loseAnswer)
	_, err = c.Grant(c.ctx, 600)
	equal(t, "a grant, which etcd's client repeats", err, nil)
}

func TestEtcdGetsEachWriteOnce(t *testing.T) {
	t.Parallel()
	checkNoWriteIsRetried(t, startEtcd(t))
}

func TestAReleasedVersionGetsEachWriteOnce(t *testing.T) {
	t.Parallel()
	cluster := prepare(t, 1, "")
	cluster.start(0, released(t))
	cluster.leader()
	checkNoWriteIsRetried(t, cluster)
}

func TestEtcdGetsNoRetryAfterItHasTakenTheClustersPlace(t *testing.T) {
	t.Parallel()
	etcd := startEtcd(t)
	cluster := start(t, 1, "")
	c := cluster.connect(patient)
	check(t, c.put("a"))
	cluster.kill(0)
	c.SetEndpoints(etcd.endpoints...)
	equal(t, "writes", c.executed("a"), 0)
	c.inject(loseAnswer)
	isUnknown(t, c.put("a"))
	equal(t, "writes", c.executed("a"), 1)
	check(t, c.put("a"))
	equal(t, "key", c.lastKey(), "")
}

func TestNoWriteIsDoubledDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	cluster := prepare(t, 3, "")
	for node := range cluster.nodes {
		cluster.start(node, released(t))
	}
	cluster.leader()
	cluster.kill(0)
	cluster.start(0, current(t))
	// The session comes from the only node that has the service, and is then used at all three.
	c := connect(t, clientv3.Config{Endpoints: cluster.endpoints[:1]})
	check(t, c.put("a"))
	c.SetEndpoints(cluster.endpoints...)
	for round := 0; round < 9; round++ {
		c.inject(loseAnswer)
		check(t, c.put("a"))
	}
	equal(t, "writes", c.executed("a"), 10)

	load := startLoad(c)
	for node := 1; node < 3; node++ {
		load.advance()
		cluster.kill(node)
		cluster.start(node, current(t))
	}
	load.advance()
	load.finish()
}
