package quorate

import (
	"context"
	"fmt"

	"google.golang.org/grpc/metadata"
)

// A write is one call, from its first attempt to its result.
//
// Once an attempt may have been executed, the write is in doubt. It then keeps its key, and ends
// only with its own result or with ErrUnknownOutcome.
type write struct {
	sender
	kind      writeKind
	method    string
	request   any
	reply     any
	isInDoubt bool
}

func (w *write) run(ctx context.Context, client *client) error {
	for {
		session, err := client.session(ctx, &w.sender)
		if err != nil {
			return err
		}
		if session == nil {
			return w.withoutKey(ctx)
		}
		result, err := w.underKey(ctx, session)
		if result == expired || result == unserved {
			session.abandon()
		}
		switch {
		case result == answered:
			return err
		case w.isInDoubt:
			return unknown(ctx, err)
		case result == invalid:
			return w.withoutKey(ctx)
		case result != expired:
			return err
		}
		if err := w.pause(ctx, err); err != nil {
			return err
		}
	}
}

// underKey makes attempts under one key for as long as another can help. It returns the last
// verdict, and the reason to stop.
func (w *write) underKey(ctx context.Context, session *session) (verdict, error) {
	id, err := session.window.enter(ctx)
	if err != nil {
		return refused, err
	}
	defer session.window.leave(id)
	keyed := metadata.AppendToOutgoingContext(ctx, keyHeader, fmt.Sprintf("%d/%d", session.id, id))
	for oddAnswers := 0; ; {
		method := w.method
		if w.isInDoubt {
			method = w.kind.retryMethod
		}
		result, err := w.attempt(keyed, method, w.request, w.reply)
		w.isInDoubt = w.isInDoubt || result.mayHaveExecuted()
		switch {
		case result == busy, result == lost:
		case result == garbled, result == unserved && w.isInDoubt:
			if oddAnswers++; oddAnswers == mostOddAnswers {
				return result, err
			}
			w.nextPause = firstPause
		default:
			return result, err
		}
		if err := w.pause(ctx, err); err != nil {
			return busy, err
		}
	}
}

// withoutKey sends the write once.
func (w *write) withoutKey(ctx context.Context) error {
	result, err := w.send(ctx, w.method, w.request, w.reply)
	// ErrUnknownOutcome would take away the retries that etcd's client makes for leases.
	if result.mayHaveExecuted() && !w.kind.isRepeatable {
		return unknown(ctx, err)
	}
	return err
}

// unknown prefers the context's error as the cause, as etcd's client does.
func unknown(ctx context.Context, cause error) error {
	if ctx.Err() != nil {
		cause = ctx.Err()
	}
	return unknownOutcome{cause}
}
