package quorate

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// askAgainAfter is how long writes are sent without an idempotency key after the servers have
// refused a session. The cluster may be in the middle of a move from etcd, or be too full for one.
const askAgainAfter = 10 * time.Second

// A client holds the sessions of one connection.
type client struct {
	conn     *grpc.ClientConn
	router   *router
	throttle *throttle
	// lifetime ends when the connection is closed.
	lifetime context.Context
	// asking is a lock that an opening can stop waiting for.
	asking chan struct{}
	// isStrict says that no write may be sent without an idempotency key.
	isStrict bool

	mutex sync.Mutex
	// A session belongs to the token that opened it.
	sessions map[login]*session
	openings map[opener]*opening
	askAfter time.Time
	// doubts has the keys of the unlocks and resignations whose outcome is unknown.
	doubts map[string]login
}

func newClient(lifetime context.Context, conn *grpc.ClientConn, router *router, isStrict bool) *client {
	return &client{
		conn:     conn,
		router:   router,
		throttle: newThrottle(),
		lifetime: lifetime,
		asking:   make(chan struct{}, 1),
		sessions: map[login]*session{},
		openings: map[opener]*opening{},
		doubts:   map[string]login{},
		isStrict: isStrict,
	}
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
	for _, opening := range c.openings {
		opening.cancel()
	}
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
