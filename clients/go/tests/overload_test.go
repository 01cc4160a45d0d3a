package tests

import (
	"context"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

func TestAClientSendsLessAfterOverloadAndThenMoreAgain(t *testing.T) {
	t.Parallel()
	c := connectFakes(t, nil, startFake(t))
	put := func(ctx context.Context) error {
		_, err := c.Put(ctx, "a", strings.Repeat("x", 600<<10))
		return err
	}
	refuse := func(string, func() error) error { return rpctypes.ErrGRPCRequestTooManyRequests }
	c.inject(refuse, func(_ string, send func() error) error {
		ctx, cancel := context.WithTimeout(c.ctx, 300*time.Millisecond)
		defer cancel()
		equal(t, "a second write at once", put(ctx), context.DeadlineExceeded)
		return send()
	})
	for writes := 0; writes < 3; writes++ {
		check(t, put(c.ctx))
	}
	c.inject(func(_ string, send func() error) error {
		check(t, put(c.ctx))
		return send()
	})
	check(t, put(c.ctx))
}
