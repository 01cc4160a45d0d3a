package quorate

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
)

// mostIdleRenewals is how often a session is renewed without a write: for ten minutes by default.
// The module cannot see that a program has dropped its client, which must not keep a session for ever.
const mostIdleRenewals = 30

// A session is the cluster's memory of a client's writes.
type session struct {
	id     uint64
	ttl    time.Duration
	window *window
	conn   *grpc.ClientConn
	login  login
	// lifetime ends with abandon, or when the client is closed.
	lifetime context.Context
	// abandon keeps new writes out of the session, and ends its renewal.
	abandon context.CancelFunc
	// writes counts the unfinished writes, including the waiters for locks.
	writes       atomic.Int64
	idleRenewals atomic.Int64
}

// use keeps the session from counting as idle until done is called.
func (s *session) use() (done func()) {
	s.writes.Add(1)
	return func() {
		s.idleRenewals.Store(0)
		s.writes.Add(-1)
	}
}

func (s *session) isIdle() bool {
	return s.writes.Load() == 0 && s.idleRenewals.Load() >= mostIdleRenewals
}

// keepAlive renews the session until its lifetime ends, it is idle, or a renewal fails for good.
// Without renewals, a write could still replace an expired session, but only if its first attempt
// is answered.
func (s *session) keepAlive() {
	defer s.abandon()
	timer := time.NewTimer(s.ttl / 3)
	defer timer.Stop()
	for failures := 0; failures < mostOddAnswers && !s.isIdle(); {
		select {
		case <-timer.C:
		case <-s.lifetime.Done():
			return
		}
		err := s.renew()
		next := s.ttl / 100
		switch result := judge(err, true, nil); {
		case err == nil:
			failures = 0
			s.idleRenewals.Add(1)
			next = s.ttl / 3
		case result == unserved, result == garbled:
			failures++
		case result != busy && result != lost:
			return
		}
		timer.Reset(next)
	}
}

// renew makes one attempt. Its timeout is short, so that several attempts at frozen nodes fit in
// before the session expires.
func (s *session) renew() error {
	ctx, cancel := context.WithTimeout(s.login.attach(s.lifetime), s.ttl/10)
	defer cancel()
	return s.conn.Invoke(ctx, renewMethod, &message{ID: s.id}, &message{}, grpc.WaitForReady(true))
}
