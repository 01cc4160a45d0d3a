package tests

import (
	"context"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// named is the request of Lock and Campaign, whose packages belong to etcd's server.
type named struct {
	Name  []byte `protobuf:"bytes,1,opt,name=name,proto3"`
	Lease int64  `protobuf:"varint,2,opt,name=lease,proto3"`
}

type ignored struct{}

func (*named) Reset()           {}
func (*named) String() string   { return "" }
func (*named) ProtoMessage()    {}
func (*ignored) Reset()         {}
func (*ignored) String() string { return "" }
func (*ignored) ProtoMessage()  {}

func TestLocksAndElectionsWork(t *testing.T) {
	t.Parallel()
	c := start(t, 1, "").connect(patient)
	session, err := concurrency.NewSession(c.Client)
	check(t, err)
	mutex := concurrency.NewMutex(session, "mutex")
	c.inject(loseAnswer)
	check(t, mutex.Lock(c.ctx))
	check(t, mutex.Unlock(c.ctx))
	election := concurrency.NewElection(session, "election")
	c.inject(loseAnswer)
	check(t, election.Campaign(c.ctx, "me"))
	check(t, election.Resign(c.ctx))
	for _, method := range []string{"/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"} {
		request := &named{[]byte(method), int64(session.Lease())}
		c.inject(loseAnswer)
		check(t, c.ActiveConnection().Invoke(c.ctx, method, request, &ignored{}))
	}
}

// granted is the response of Lock. Campaign's response has its encoded leader in the same field,
// and Unlock and Resign accept either value as a name.
type granted struct {
	Key []byte `protobuf:"bytes,2,opt,name=key,proto3"`
}

func (*granted) Reset()         {}
func (*granted) String() string { return "" }
func (*granted) ProtoMessage()  {}

func (c *client) call(ctx context.Context, method string, request *named) ([]byte, error) {
	var response granted
	err := c.ActiveConnection().Invoke(ctx, method, request, &response, grpc.WaitForReady(true))
	return response.Key, err
}

func (c *client) lock(ctx context.Context, lease clientv3.LeaseID) ([]byte, error) {
	return c.call(ctx, "/v3lockpb.Lock/Lock", &named{[]byte("n"), int64(lease)})
}

func (c *client) unlock(ctx context.Context, key []byte) error {
	_, err := c.call(ctx, "/v3lockpb.Lock/Unlock", &named{Name: key})
	return err
}

func (c *client) contenders() int64 {
	response, err := c.Get(c.ctx, "n/", clientv3.WithPrefix(), clientv3.WithCountOnly())
	check(c.t, err)
	return response.Count
}

// The first attempt is held up on its way, and arrives after the program has taken the lock again.
func TestALateReleaseLeavesALaterLockAlone(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	for _, methods := range [][3]string{
		{"/v3lockpb.Lock/Lock", "/v3lockpb.Lock/Unlock", "/quorate.Retry/Unlock"},
		{"/v3electionpb.Election/Campaign", "/v3electionpb.Election/Resign", "/quorate.Retry/Resign"},
	} {
		for _, givesUp := range []bool{false, true} {
			c := cluster.connect(patient)
			lease, err := c.Grant(c.ctx, 600)
			check(t, err)
			join := &named{[]byte("n"), int64(lease.ID)}
			held, err := c.call(c.ctx, methods[0], join)
			check(t, err)
			ctx, cancel := context.WithCancel(c.ctx)
			var late context.Context
			c.inject(func(key string, _ func() error) error {
				late = metadata.AppendToOutgoingContext(c.ctx, "idempotency-key", key)
				if givesUp {
					cancel()
				}
				return errHeldUp
			})
			_, err = c.call(ctx, methods[1], &named{Name: held})
			cancel()
			equal(t, "has failed", err != nil, givesUp)
			_, err = c.call(c.ctx, methods[0], join)
			check(t, err)
			_, err = c.call(late, methods[2], &named{Name: held})
			// The second lock call has used up the late attempt's idempotency key, or has acknowledged its
			// reply.
			equal(t, "the late attempt", status.Code(err), codes.FailedPrecondition)
			equal(t, "holders", c.contenders(), 1)
			_, err = c.Revoke(c.ctx, lease.ID)
			check(t, err)
		}
	}
}

func TestALockWithoutALeaseDoesNotWaitForItsOwnFirstAttempt(t *testing.T) {
	t.Parallel()
	c := start(t, 1, "").connect(patient)
	c.inject(loseAnswer, loseAnswer)
	held, err := c.lock(c.ctx, 0)
	check(t, err)
	leases, err := c.Leases(c.ctx)
	check(t, err)
	equal(t, "leases", len(leases.Leases), 1)
	c.inject(loseAnswer)
	check(t, c.unlock(c.ctx, held))
	equal(t, "contenders", c.contenders(), 0)
}

func TestALockThatHasLostItsPlaceTakesAnother(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "")
	c := cluster.connect(patient)
	c.inject(func(key string, send func() error) error {
		check(t, send())
		_, err := cluster.connect(patient).Delete(c.ctx, "n/", clientv3.WithPrefix())
		check(t, err)
		return errBroken
	})
	_, err := c.lock(c.ctx, 0)
	check(t, err)
	equal(t, "contenders", c.contenders(), 1)
}

func TestAWaiterOutlastsItsNodeHoldsUpNoWriteAndLeavesWhenItGivesUp(t *testing.T) {
	t.Parallel()
	cluster := start(t, 1, "[limits]\nwindow = 2\n")
	c := cluster.connect()
	held, err := c.lock(c.ctx, 0)
	check(t, err)
	wait := func(ctx context.Context) func() error {
		result := background(func() error { _, err := c.lock(ctx, 0); return err })
		until(t, "it waits", func() bool { return c.contenders() == 2 })
		return result
	}
	ctx, cancel := context.WithCancel(c.ctx)
	result := wait(ctx)
	cancel()
	equal(t, "code", status.Code(result()), codes.Canceled)
	until(t, "it has left", func() bool { return c.contenders() == 1 })

	result = wait(c.ctx)
	for round := 0; round < 5; round++ {
		check(t, c.put("a"))
	}
	cluster.kill(0)
	cluster.start(0, current(t))
	check(t, c.unlock(c.ctx, held))
	check(t, result())
	equal(t, "contenders", c.contenders(), 1)
}
