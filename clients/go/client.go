package quorate

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// askAgainAfter is how long writes go without a key once a server has given no session. The
// cluster may be in the middle of an upgrade, or of a move from etcd.
const askAgainAfter = 10 * time.Second

// A client holds the sessions of one connection.
type client struct {
	conn *grpc.ClientConn
	// lifetime ends when the connection is closed.
	lifetime context.Context
	// opening is a lock that a caller can stop waiting for.
	opening chan struct{}

	mutex sync.Mutex
	// A session belongs to the token that opened it.
	sessions map[login]*session
	askAfter time.Time
}

func newClient(lifetime context.Context, conn *grpc.ClientConn) *client {
	return &client{
		conn:     conn,
		lifetime: lifetime,
		opening:  make(chan struct{}, 1),
		sessions: map[login]*session{},
	}
}

// session returns the caller's session, and opens it if necessary. It is nil if there can be none.
func (c *client) session(ctx context.Context, sender *sender) (*session, error) {
	login := loginOf(ctx)
	for {
		if session, isKnown := c.known(login); isKnown {
			return session, nil
		}
		result, err := c.open(ctx, sender, login)
		if result == loggedOut {
			return nil, err
		}
		if result == busy || result == lost {
			if err := sender.pause(ctx, err); err != nil {
				return nil, err
			}
		}
	}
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
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if err == nil && opened.ID != 0 && opened.TTLMs != 0 && opened.Window != 0 {
		c.sessions[login] = c.start(opened, login)
	} else if result != busy && result != lost && result != loggedOut {
		c.askAfter = time.Now().Add(askAgainAfter)
	}
	return result, err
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

// closeSessions makes one attempt for each session. One that it misses expires by itself.
func (c *client) closeSessions(ctx context.Context, sender *sender) (failure error) {
	c.mutex.Lock()
	sessions := c.sessions
	c.sessions = map[login]*session{}
	c.mutex.Unlock()
	for login, session := range sessions {
		session.abandon()
		request := &message{ID: session.id}
		if _, err := sender.attempt(login.attach(ctx), closeMethod, request, &message{}); err != nil {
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
