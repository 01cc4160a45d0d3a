package quorate

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

const (
	// probeAfter is how long a node may owe an answer and send nothing, before it gets a probe.
	probeAfter = 500 * time.Millisecond
	// silentAfter is how long it may do so before calls avoid it, unless three round trips are longer.
	silentAfter = 2 * time.Second
	// longestRoundTrip keeps the end of a long freeze from counting as a round trip of that length.
	longestRoundTrip = 5 * time.Second
)

// A node is what a router knows about one address.
type node struct {
	address string
	calls   map[*call]bool
	// hasAbandoned says that a call was cancelled since the node was last heard. gRPC discards the
	// answer to such a call, so a probe must show that the node is alive.
	hasAbandoned bool
	quietSince   time.Time
	probeEnded   time.Time
	// roundTrip rises with a slow probe. Each quicker response halves it at most.
	roundTrip   time.Duration
	isSilent    bool
	isMonitored bool
}

func (n *node) owes() bool { return len(n.calls) > 0 || n.hasAbandoned }

// heard records a response that came this long after its request.
func (n *node) heard(delay time.Duration) {
	n.quietSince = time.Now()
	n.hasAbandoned = false
	n.isSilent = false
	if delay < n.roundTrip {
		n.roundTrip = longer(delay, n.roundTrip/2)
	}
}

func (n *node) untilProbe() time.Duration {
	// Measure a long round trip again even if the node keeps sending: it may have been a freeze.
	if 3*n.roundTrip > silentAfter {
		return probeAfter - time.Since(n.probeEnded)
	}
	return probeAfter - time.Since(n.quietSince)
}

// monitor runs while the node owes an answer.
func (r *router) monitor(n *node) {
	for r.lifetime.Err() == nil {
		r.mutex.Lock()
		owes := n.owes()
		n.isMonitored = owes
		wait := n.untilProbe()
		r.mutex.Unlock()
		switch {
		case !owes:
			return
		case wait > 0:
			sleep(r.lifetime, wait)
		default:
			r.check(n)
		}
	}
}

// check probes the node without a time limit, so a silent node is used again as soon as it answers.
// A broken connection ends the silence too: gRPC offers the node again only after a new handshake.
func (r *router) check(n *node) {
	pending, end := context.WithCancel(r.lifetime)
	sent := time.Now()
	go r.leaveIfSilent(pending, n, sent)
	err := startAt(pending, func(address string) bool { return address == n.address }, r.probe, nil)
	end()
	delay := time.Since(sent)
	if delay > longestRoundTrip {
		delay = longestRoundTrip
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	n.heard(delay)
	n.probeEnded = time.Now()
	if isAnswer(err) {
		n.roundTrip = longer(n.roundTrip, delay)
	}
}

// leaveIfSilent runs while a probe is pending. It interrupts calls only once another node has
// answered, because the fault may be in the client's own network.
func (r *router) leaveIfSilent(pending context.Context, n *node, probed time.Time) {
	for sleep(pending, probeAfter) {
		if len(r.strandedAt(pending, n, probed)) == 0 || !r.anotherAnswers(pending) {
			continue
		}
		for _, c := range r.strandedAt(pending, n, probed) {
			c.isInterrupted.Store(true)
			c.cancel()
		}
	}
}

// strandedAt marks the node as silent if its time is up, and then returns its movable calls.
func (r *router) strandedAt(pending context.Context, n *node, probed time.Time) (calls []*call) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	limit := longer(silentAfter, 3*n.roundTrip)
	if pending.Err() != nil || time.Since(n.quietSince) < limit || time.Since(probed) < limit-probeAfter {
		return nil
	}
	n.isSilent = true
	for c := range n.calls {
		if c.isMovable {
			calls = append(calls, c)
		}
	}
	return calls
}

func (r *router) anotherAnswers(ctx context.Context) bool {
	c := r.newCall(ctx, true)
	return isAnswer(c.end(startAt(c.ctx, c.joinUnlessSilent, r.probe, nil)))
}

// isAnswer says whether a server has answered a probe. A refusal counts.
func isAnswer(err error) bool {
	return status.Code(err) != codes.Unavailable && status.Code(err) != codes.Canceled
}

// sleep returns false if the context has ended.
func sleep(ctx context.Context, duration time.Duration) bool {
	timer := time.NewTimer(duration)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func longer(a, b time.Duration) time.Duration {
	if a > b {
		return a
	}
	return b
}
