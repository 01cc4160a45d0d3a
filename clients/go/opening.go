package quorate

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
)

// openFor limits an opening, beyond its first attempt. A write that still waits then starts another.
const openFor = time.Minute

// An opening gets a session in the background. It outlives the write that started it, whose deadline
// may be too short for that.
type opening struct {
	cancel context.CancelFunc
	// done is closed once err is set.
	done chan struct{}
	err  error
}

// An opener describes the writes that can share an opening and its error.
type opener struct {
	login          login
	requiresLeader bool
}

// session returns the caller's session, and opens it if necessary. If no session can be opened, it
// returns nil. It then also returns an error, unless the write may be sent without a key.
func (c *client) session(ctx context.Context, sender *sender) (*session, error) {
	for ctx.Err() == nil {
		if session, isKnown := c.known(loginOf(ctx)); isKnown {
			return session, nil
		}
		opening := c.openingFor(ctx, sender)
		select {
		case <-opening.done:
			if opening.err != nil {
				return nil, opening.err
			}
		case <-ctx.Done():
		}
	}
	return nil, ended(ctx)
}

// openingFor starts an opening, unless the caller can share one.
func (c *client) openingFor(caller context.Context, sender *sender) *opening {
	key := opener{loginOf(caller), requiresLeader(caller)}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if shared := c.openings[key]; shared != nil {
		return shared
	}
	deadline := time.Now().Add(sender.step).Add(openFor)
	ctx, cancel := context.WithDeadline(detached{c.lifetime, caller}, deadline)
	o := &opening{cancel: cancel, done: make(chan struct{})}
	c.openings[key] = o
	own := *sender
	own.options = withoutOutputs(sender.options)
	go func() {
		defer cancel()
		if err := c.askForSession(ctx, &own, key.login); ctx.Err() == nil {
			o.err = err
		}
		c.mutex.Lock()
		defer c.mutex.Unlock()
		delete(c.openings, key)
		close(o.done)
	}()
	return o
}

// detached has the values of a caller's context, but does not end with it.
type detached struct {
	context.Context
	caller context.Context
}

func (d detached) Value(key any) any { return d.caller.Value(key) }

// withoutOutputs drops the options that write to the variables of a caller, which may have returned.
func withoutOutputs(options []grpc.CallOption) (kept []grpc.CallOption) {
	for _, option := range options {
		switch option.(type) {
		case grpc.HeaderCallOption, grpc.TrailerCallOption, grpc.PeerCallOption:
		default:
			kept = append(kept, option)
		}
	}
	return kept
}

// askForSession returns nil once there is a session, or writes may go without one.
func (c *client) askForSession(ctx context.Context, sender *sender, login login) error {
	hasRefused := map[string]bool{}
	for odd := new(oddAnswers); ; {
		if _, isKnown := c.known(login); isKnown {
			return nil
		}
		result, err := c.open(ctx, sender, login)
		if result == loggedOut {
			return err
		}
		if result == answered {
			continue
		}
		// If the same server refuses again, all have been asked. A client that may write without a
		// session then stops asking, so that writes to etcd are not delayed.
		hasAskedAll := result == unserved && hasRefused[sender.server] && !c.isStrict
		hasRefused[sender.server] = result == unserved
		if hasAskedAll || !odd.allowAnother(result) {
			return c.doWithoutSession(err)
		}
		if err := sender.pauseAfter(ctx, result, err); err != nil {
			return err
		}
	}
}

// doWithoutSession stops asking for a session for a while. It returns an error instead if every
// write must have a key.
func (c *client) doWithoutSession(cause error) error {
	if c.isStrict {
		return unprotected{cause}
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.askAfter = time.Now().Add(askAgainAfter)
	return nil
}

// known returns false if the server must be asked for a session.
func (c *client) known(login login) (*session, bool) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if session := c.sessions[login]; session != nil && session.lifetime.Err() == nil {
		return session, true
	}
	return nil, c.lifetime.Err() != nil || time.Now().Before(c.askAfter)
}

// open makes one attempt to get a session, unless another opening has just done so.
func (c *client) open(ctx context.Context, sender *sender, login login) (verdict, error) {
	select {
	case c.asking <- struct{}{}:
		defer func() { <-c.asking }()
	case <-ctx.Done():
		return busy, ended(ctx)
	}
	if _, isKnown := c.known(login); isKnown {
		return answered, nil
	}
	var opened message
	result, err := sender.attempt(ctx, openMethod, &message{}, &opened)
	if err == nil && (opened.ID == 0 || opened.TTLMs == 0 || opened.Window == 0) {
		return refused, errors.New("the server has not described its session")
	}
	if err != nil {
		if result == answered {
			result = refused
		}
		return result, err
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.sessions[login] = c.start(opened, login)
	return answered, nil
}
