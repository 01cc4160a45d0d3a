package tests

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"quorate"
)

func TestEachKindOfWriteGetsItsFirstAnswer(t *testing.T) {
	t.Parallel()
	c := start(t, 1, "").connect(patient)
	c.inject(loseAnswer, loseAnswer)
	put, err := c.Put(c.ctx, "a", "1", clientv3.WithPrevKV())
	check(t, err)
	equal(t, "had no value", put.PrevKv == nil, true)

	c.inject(loseAnswer)
	isAbsent := clientv3.Compare(clientv3.Version("b"), "=", 0)
	txn, err := c.Txn(c.ctx).If(isAbsent).Then(clientv3.OpPut("b", "")).Commit()
	check(t, err)
	equal(t, "succeeded", txn.Succeeded, true)

	c.inject(loseAnswer)
	deleted, err := c.Delete(c.ctx, "b")
	check(t, err)
	equal(t, "deleted", deleted.Deleted, 1)

	c.inject(loseAnswer)
	lease, err := c.Grant(c.ctx, 600)
	check(t, err)
	c.inject(loseAnswer)
	_, err = c.Revoke(c.ctx, lease.ID)
	check(t, err)
	leases, err := c.Leases(c.ctx)
	check(t, err)
	equal(t, "leases", len(leases.Leases), 0)

	c.inject(loseAnswer)
	_, err = c.Put(c.ctx, "a", "", clientv3.WithLease(lease.ID))
	equal(t, "error", err, rpctypes.ErrLeaseNotFound)
	equal(t, "retries", c.retries(), 7)
}

// etcd's client repeats any call after DeadlineExceeded or Canceled, and a grant after Unavailable.
func TestEtcdsClientNeverResendsUnderANewKey(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	c := cluster.connect(patient)
	failures := []error{
		errBroken,
		status.Error(codes.DeadlineExceeded, "context deadline exceeded"),
		status.Error(codes.Canceled, "context canceled"),
		status.Error(codes.Internal, "stream terminated by RST_STREAM"),
	}
	noLeader := func(string, func() error) error { return rpctypes.ErrGRPCNoLeader }
	for done, failure := range failures {
		failure := failure
		c.inject(func(_ string, send func() error) error { _ = send(); return failure }, noLeader)
		_, err := c.Grant(clientv3.WithRequireLeader(c.ctx), 600)
		isUnknown(t, err, rpctypes.ErrNoLeader)
		leases, err := c.Leases(c.ctx)
		check(t, err)
		equal(t, "leases", len(leases.Leases), done+1)
	}
}

func TestARefusedRetryIsUnknownAndInvitesNoResend(t *testing.T) {
	t.Parallel()
	c := start(t, 1, "").connect(patient)
	for done, refusal := range []error{
		rpctypes.ErrGRPCNoSpace,
		rpctypes.ErrGRPCPermissionDenied,
		rpctypes.ErrGRPCInvalidAuthToken,
		rpctypes.ErrGRPCUserEmpty,
		rpctypes.ErrGRPCAuthOldRevision,
		status.Error(codes.InvalidArgument, "the key is 9 bytes, the limit is 8"),
	} {
		refusal := refusal
		c.inject(loseAnswer, func(_ string, send func() error) error { _ = send(); return refusal })
		err := c.put("a")
		isUnknown(t, err)
		// Only newer etcd clients make this check before they resend.
		isVisible := errors.Is(err, refusal) || errors.Is(err, rpctypes.Error(refusal))
		equal(t, fmt.Sprint(err), isVisible, false)
		equal(t, "writes", c.executed("a"), done+1)
	}
}

func TestAnUnknownOutcomeMatchesItsCause(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	c := cluster.connect(patient)
	check(t, c.put("a"))

	ctx, cancel := context.WithCancel(c.ctx)
	c.inject(func(key string, send func() error) error {
		defer cancel()
		return loseAnswer(key, send)
	})
	_, err := c.Put(ctx, "a", "")
	isUnknown(t, err, context.Canceled)
	equal(t, "writes", c.executed("a"), 2)

	cluster.freeze(0)
	ctx, cancel = context.WithTimeout(c.ctx, 2*time.Second)
	defer cancel()
	_, err = c.Put(ctx, "a", "")
	isUnknown(t, err, context.DeadlineExceeded)
	equal(t, "is expired", errors.Is(err, quorate.ErrSessionExpired), false)
}

func TestOnlyAnAnswerThatIsTooLargeLeavesTheOutcomeUnknown(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	_, err := cluster.connect().Put(context.Background(), "a", strings.Repeat("x", 1000))
	check(t, err)
	config := clientv3.Config{Endpoints: cluster.endpoints, MaxCallRecvMsgSize: 500}
	c := connect(t, config, patient)
	_, err = c.Put(c.ctx, "a", "", clientv3.WithPrevKV())
	isUnknown(t, err)

	c = connect(t, clientv3.Config{Endpoints: cluster.endpoints, MaxCallSendMsgSize: 9 << 20}, patient)
	_, err = c.Put(c.ctx, "a", strings.Repeat("x", 3<<20))
	equal(t, fmt.Sprint(err), status.Code(err), codes.ResourceExhausted)
	equal(t, "writes", c.executed("a"), 2)
}

func TestWritesOfSeveralLogEntriesGoWithoutAKey(t *testing.T) {
	t.Parallel()
	c := start(t, 1, "[limits]\ntxn_ops = 20_000\n").connect(patient)
	var puts []clientv3.Op
	for len(puts) <= 10_000 {
		puts = append(puts, clientv3.OpPut(fmt.Sprint("many/", len(puts)), ""))
	}
	_, err := c.Txn(c.ctx).Then(puts...).Commit()
	check(t, err)
	config := clientv3.Config{Endpoints: c.Endpoints()}
	strict := connect(t, config, patient, quorate.RequireProtection())
	_, err = strict.Delete(c.ctx, "many/", clientv3.WithPrefix())
	isUnprotected(t, err)
	deleted, err := c.Delete(c.ctx, "many/", clientv3.WithPrefix())
	check(t, err)
	equal(t, "deleted", deleted.Deleted, 10_001)

	for _, key := range []string{"a", "b", "c", "d"} {
		_, err = c.Put(c.ctx, "large/"+key, strings.Repeat("x", 1<<20))
		check(t, err)
	}
	deleted, err = c.Delete(c.ctx, "large/", clientv3.WithPrefix(), clientv3.WithPrevKV())
	check(t, err)
	equal(t, "previous values", len(deleted.PrevKvs), 4)
	equal(t, "key", c.lastKey(), "")
}

func TestTheProgramsOwnKeysAndInterceptorsStay(t *testing.T) {
	t.Parallel()
	calls := 0
	count := func(
		ctx context.Context, method string, request, reply any,
		conn *grpc.ClientConn, invoker grpc.UnaryInvoker, options ...grpc.CallOption,
	) error {
		calls += strings.Count(method, "/Put")
		return invoker(ctx, method, request, reply, conn, options...)
	}
	// This replaces etcd's interceptor, as Kubernetes once did.
	options := []grpc.DialOption{grpc.WithUnaryInterceptor(count)}
	c := connect(t, clientv3.Config{Endpoints: start(t, 1, "").endpoints, DialOptions: options})
	c.inject(loseAnswer)
	check(t, c.put("a"))
	keyed := metadata.AppendToOutgoingContext(c.ctx, "idempotency-key", c.lastKey())
	_, err := c.Put(keyed, "a", "")
	check(t, err)
	equal(t, "calls", calls, 2)
	equal(t, "writes", c.executed("a"), 1)
}

func TestATransactionThatOnlyReadsIsLeftAlone(t *testing.T) {
	t.Parallel()
	cluster := start(t, 3, "")
	c := connect(t, clientv3.Config{Endpoints: cluster.endpoints[:1]}, quorate.RequireProtection())
	nested := func(op clientv3.Op) clientv3.Op { return clientv3.OpTxn(nil, nil, []clientv3.Op{op}) }
	read := clientv3.OpGet("a", clientv3.WithSerializable())
	_, err := c.Txn(c.ctx).Then(read).Else(nested(nested(read))).Commit()
	check(t, err)
	equal(t, "calls of the module", c.sent("/quorate."), 0)

	cluster.kill(1)
	cluster.kill(2)
	_, err = c.Txn(c.ctx).Then(read).Commit()
	check(t, err)
	cluster.start(1, current(t))
	for _, write := range []clientv3.Op{clientv3.OpPut("a", ""), clientv3.OpDelete("a")} {
		_, err = c.Txn(c.ctx).Then(read).Else(read, nested(nested(write))).Commit()
		check(t, err)
		equal(t, "has a key", c.lastKey() != "", true)
	}
}

func TestARetryAtTheQuotaGetsItsFirstAnswer(t *testing.T) {
	t.Parallel()
	c := start(t, 1, "quota_bytes = 1_000_000\n").connect(patient)
	c.inject(loseAnswer)
	_, err := c.Put(c.ctx, "a", strings.Repeat("x", 1_000_000))
	check(t, err)
	equal(t, "a new write", c.put("b"), rpctypes.ErrNoSpace)
}
