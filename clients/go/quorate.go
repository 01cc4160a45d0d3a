package quorate

import (
	"context"
	"reflect"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// ExactlyOnce returns the dial option. Several clients may share it, and each gets its own session.
// Put it after any interceptor that retries, because it must see every attempt.
func ExactlyOnce(options ...Option) grpc.DialOption {
	i := &interceptor{attemptTimeout: time.Second}
	for _, option := range options {
		option(i)
	}
	// WithUnaryInterceptor would replace etcd's own, which logs in again and retries reads.
	return grpc.WithChainUnaryInterceptor(i.intercept)
}

// An Option changes how ExactlyOnce works.
type Option func(*interceptor)

// AttemptTimeout sets how long a write waits for one node before it tries the next. After each
// attempt that times out, the limit grows by this much, so that a slow write still finishes. The
// default is one second. A timeout that is not positive is ignored.
func AttemptTimeout(timeout time.Duration) Option {
	return func(i *interceptor) {
		if timeout > 0 {
			i.attemptTimeout = timeout
		}
	}
}

// RequireProtection makes a write fail with ErrUnprotected if it cannot have an idempotency key.
// Without this option, such a write is sent once.
func RequireProtection() Option {
	return func(i *interceptor) { i.isStrict = true }
}

// CloseSession ends the session of a client whose writes are done; pass its ActiveConnection().
// Without this call, the session expires a minute after the client is closed. A later write opens
// a new session.
func CloseSession(ctx context.Context, conn *grpc.ClientConn) error {
	return conn.Invoke(ctx, closeMethod, &ownSessions{}, &message{})
}

// ownSessions is the request by which CloseSession reaches the interceptor of its connection.
type ownSessions struct{ message }

type interceptor struct {
	attemptTimeout time.Duration
	isStrict       bool
	clients        perConnection[client]
}

func (i *interceptor) intercept(
	ctx context.Context, method string, request, reply any,
	conn *grpc.ClientConn, invoker grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	client := i.clients.get(conn, func(lifetime context.Context) *client {
		probe := func(ctx context.Context, options ...grpc.CallOption) error {
			return invoker(ctx, probeMethod, newProbe(), &message{}, conn, options...)
		}
		return newClient(lifetime, conn, newRouter(lifetime, probe), i.isStrict)
	})
	sender := sender{
		conn: conn, router: client.router, invoker: invoker, options: options, step: i.attemptTimeout,
	}
	_, isClosing := request.(*ownSessions)
	kind, isWrite := writes[method]
	switch {
	case isClosing:
		return client.closeSessions(ctx, &sender)
	case repeatable[method], isWrite && onlyReads(reflect.ValueOf(request)):
		return sender.read(ctx, method, request, reply)
	case !isWrite, len(outgoing(ctx, keyHeader)) > 0:
		_, err := sender.sendOnce(ctx, method, request, reply)
		return err
	}
	w := write{sender: sender, kind: kind, method: method, request: request, reply: reply}
	return w.run(ctx, client)
}

func outgoing(ctx context.Context, header string) []string {
	headers, _ := metadata.FromOutgoingContext(ctx)
	return headers.Get(header)
}
