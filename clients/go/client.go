package quorate

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// askAgainAfter is how long writes are sent without an idempotency key after the servers have
// refused a session. The cluster may be in the middle of an upgrade, or of a move from etcd.
const askAgainAfter = 10 * time.Second

// A client holds the sessions of one connection.
type client struct {
	conn   *grpc.ClientConn
	router *router
	// lifetime ends when the connection is closed.
	lifetime context.Context
	// opening is a lock that a caller can stop waiting for.
	opening chan struct{}
	// isStrict says that no write may be sent without an idempotency key.
	isStrict bool

	mutex sync.Mutex
	// A session belongs to the token that opened it.
	sessions map[login]*session
	askAfter time.Time
	// linesAfter is when lock and election calls get idempotency keys again, after no server has
	// accepted such a key.
	linesAfter time.Time
	// lineRefusals counts the consecutive refusals of those keys. It spans all calls, because one call
	// may have time for only a few attempts.
	lineRefusals int
	// doubts has the keys of the unlocks and resignations whose outcome is unknown.
	doubts map[string]login
}

func newClient(lifetime context.Context, conn *grpc.ClientConn, router *router, isStrict bool) *client {
	return &client{
		conn:     conn,
		router:   router,
		lifetime: lifetime,
		opening:  make(chan struct{}, 1),
		sessions: map[login]*session{},
		doubts:   map[string]login{},
		isStrict: isStrict,
	}
}

// session returns the caller's session, and opens it if necessary. If no session can be opened, it
// returns nil. It then also returns an error, unless the write may be sent without a key.
func (c *client) session(ctx context.Context, sender *sender) (*session, error) {
	login := loginOf(ctx)
	hasRefused := map[string]bool{}
	for odd := new(oddAnswers); ; {
		if session, isKnown := c.known(login); isKnown {
			return session, nil
		}
		result, err := c.open(ctx, sender, login)
		if result == loggedOut {
			return nil, err
		}
		if result == answered {
			continue
		}
		// If the same server refuses again, all have been asked. A client that may write without a
		// session then stops asking, so that writes to etcd are not delayed.
		hasAskedAll := result == unserved && hasRefused[sender.server] && !c.isStrict
		hasRefused[sender.server] = result == unserved
		if hasAskedAll || !odd.allowAnother(result) {
			return nil, c.doWithoutSession(err)
		}
		if err := sender.pauseAfter(ctx, result, err); err != nil {
			return nil, err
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

// noteLineAttempt records an attempt of a lock or election call. It returns false once such calls
// should be sent without a key.
func (c *client) noteLineAttempt(result verdict) bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if result == answered {
		c.lineRefusals = 0
	}
	if result != unserved || c.isStrict {
		return true
	}
	if c.lineRefusals++; c.lineRefusals < mostOddAnswers {
		return true
	}
	c.linesAfter = time.Now().Add(askAgainAfter)
	return false
}

// hasKeysForLines returns false for a while after no server has accepted the idempotency key of a
// lock or election call.
func (c *client) hasKeysForLines() bool {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return !time.Now().Before(c.linesAfter)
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

// open makes one attempt to get a session, unless another write has just done so.
func (c *client) open(ctx context.Context, sender *sender, login login) (verdict, error) {
	select {
	case c.opening <- struct{}{}:
		defer func() { <-c.opening }()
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

func (c *client) start(opened message, login login) *session {
	s := &session{
		id:     opened.ID,
		ttl:    time.Duration(opened.TTLMs) * time.Millisecond,
		window: newWindow(opened.Window),
		conn:   c.conn,
		login:  login,
	}
	s.lifetime, s.abandon = context.WithCancel(c.lifetime)
	go func() {
		s.keepAlive()
		c.mutex.Lock()
		defer c.mutex.Unlock()
		if c.sessions[login] == s {
			delete(c.sessions, login)
		}
	}()
	return s
}

// closeSessions tries once to close each session, skipping servers that do not support sessions. A
// session that it fails to close expires by itself.
func (c *client) closeSessions(ctx context.Context, sender *sender) (failure error) {
	c.mutex.Lock()
	sessions := c.sessions
	c.sessions = map[login]*session{}
	c.mutex.Unlock()
	for login, session := range sessions {
		session.abandon()
		request := &message{ID: session.id}
		result, err := unserved, error(nil)
		for attempts := 0; result == unserved && attempts < mostOddAnswers; attempts++ {
			result, err = sender.attempt(login.attach(ctx), closeMethod, request, &message{})
		}
		if err != nil {
			failure = err
		}
	}
	return failure
}

// A login is the token in a call's metadata. It is empty if the connection adds the token, as with
// the Username and Password of etcd's client.
type login struct{ header, token string }

func loginOf(ctx context.Context) login {
	headers, _ := metadata.FromOutgoingContext(ctx)
	for _, header := range []string{"token", "authorization"} {
		if tokens := headers.Get(header); len(tokens) > 0 {
			return login{header, tokens[0]}
		}
	}
	return login{}
}

func (l login) attach(ctx context.Context) context.Context {
	if l.header == "" {
		return ctx
	}
	return metadata.NewOutgoingContext(ctx, metadata.Pairs(l.header, l.token))
}
