package tests

import (
	"errors"
	"net"
	"os/exec"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"quorate"
)

func checkNoWriteIsRetried(t *testing.T, cluster *cluster) {
	c := cluster.connect(patient)
	check(t, c.put("a"))
	_, err := c.Put(c.ctx, "a", "", clientv3.WithLease(7))
	equal(t, "error", err, rpctypes.ErrLeaseNotFound)
	// Without the dial option, etcd's client would send the write again after the last of these
	// errors.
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

	strict := cluster.connect(patient, quorate.RequireProtection())
	isUnprotected(t, strict.put("a"))
	_, err = strict.Grant(c.ctx, 600)
	isUnprotected(t, err)
	equal(t, "writes", strict.executed("a"), 4)
}

func TestEtcdGetsEachWriteOnce(t *testing.T) {
	t.Parallel()
	checkNoWriteIsRetried(t, startEtcd(t))
}

func TestEtcdGetsNoWriteWithAKeyAfterItHasTakenTheClustersPlace(t *testing.T) {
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
	equal(t, "writes", c.executed("a"), 0)
	check(t, c.put("a"))
	equal(t, "key", c.lastKey(), "")
	equal(t, "writes", c.executed("a"), 1)
}

// startProxy starts etcd's gRPC proxy in front of a cluster. It drops the keys of writes.
func startProxy(t *testing.T, behind *cluster) *cluster {
	c := &cluster{t, t.TempDir(), []string{newHost() + ":17101"}, make([]*exec.Cmd, 1)}
	c.spawn(0, "etcd", "grpc-proxy", "start", "--listen-addr", c.endpoints[0],
		"--endpoints", strings.Join(behind.endpoints, ","))
	until(t, "the proxy listens", func() bool {
		socket, err := net.Dial("tcp", c.endpoints[0])
		return err == nil && socket.Close() == nil
	})
	return c
}

func TestAProxyAloneGetsEachWriteOnce(t *testing.T) {
	t.Parallel()
	checkNoWriteIsRetried(t, startProxy(t, start(t, 1, "")))
}

func TestNoWriteIsDoubledWithAProxyAndANodeInOneList(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	endpoints := append(startProxy(t, cluster).endpoints, cluster.endpoints...)
	c := connect(t, clientv3.Config{Endpoints: endpoints}, patient, quorate.RequireProtection())
	servers := map[string]bool{}
	until(t, "both are connected", func() bool {
		var server peer.Peer
		check(t, c.ActiveConnection().Invoke(c.ctx, "/etcdserverpb.KV/Range",
			&named{Name: []byte("a")}, &ignored{}, grpc.Peer(&server), grpc.WaitForReady(true)))
		servers[server.Addr.String()] = true
		return len(servers) == 2
	})
	for round := 1; round <= 10; round++ {
		// One more call in every second round changes which server gets the first attempt.
		for reads := 0; reads < round%2; reads++ {
			c.executed("a")
		}
		c.inject(loseAnswer)
		check(t, c.put("a"))
	}
	equal(t, "writes", c.executed("a"), 10)
	check(t, quorate.CloseSession(c.ctx, c.ActiveConnection()))
}

func TestAProxyThatTakesANodesPlaceGetsEachLockOnce(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	proxy := startProxy(t, cluster)
	c := cluster.connect(patient)
	check(t, c.put("a"))
	c.SetEndpoints(proxy.endpoints...)
	until(t, "writes have no key", func() bool { return c.put("a") == nil && c.lastKey() == "" })
	held, err := c.lock(c.ctx, 0)
	check(t, err)
	before := c.sent("/Unlock")
	c.inject(loseAnswer)
	isUnknown(t, c.unlock(c.ctx, held))
	equal(t, "unlocks", c.sent("/Unlock")-before, 1)
	_, err = proxy.connect(patient, quorate.RequireProtection()).lock(c.ctx, 0)
	isUnprotected(t, err)
}
