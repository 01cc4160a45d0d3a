package quorate

import (
	"context"
	"fmt"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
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
	key       string
	isInDoubt bool
}

func (w *write) run(ctx context.Context, client *client) error {
	if w.kind.waits {
		if err := client.settleDoubts(ctx, &w.sender); err != nil {
			return err
		}
	}
	for {
		session, err := client.session(ctx, &w.sender)
		if err != nil {
			return err
		}
		if session == nil && client.isStrict {
			return errClosed
		}
		if session == nil {
			return w.withoutKey(ctx)
		}
		result, err := w.underKey(ctx, client, session)
		if result == expired || result == unserved {
			session.abandon()
		}
		switch {
		case result == answered:
			return err
		case result == displaced:
			w.isInDoubt = false
		case w.isInDoubt:
			if w.kind.releases {
				client.addDoubt(w.key, session.login)
			}
			return w.unknown(ctx, err)
		case (result == invalid || result == unserved) && client.isStrict:
			return unprotected{err}
		case result == invalid, result == unserved:
			return w.withoutKey(ctx)
		case result != expired:
			return err
		}
		if err := w.pause(ctx, err); err != nil {
			return err
		}
	}
}

// underKey repeats attempts under one key for as long as another attempt can help. It returns the
// last verdict, and the reason to stop.
func (w *write) underKey(ctx context.Context, client *client, session *session) (verdict, error) {
	done := session.use()
	defer done()
	id, err := session.window.enter(ctx)
	if err != nil {
		return refused, err
	}
	attempt := client.throttle.around(w.attempt)
	if w.kind.waits {
		// A waiter has no time limit, so it leaves the window, where it would hold up other writes. The
		// session need not keep its reply.
		attempt = w.send
		release := session.window.leaveAndHold(id)
		defer release()
	} else {
		defer session.window.leave(id)
	}
	w.key = fmt.Sprintf("%d/%d", session.id, id)
	acknowledged := strconv.FormatUint(session.window.acknowledged(), 10)
	keyed := metadata.AppendToOutgoingContext(ctx, keyHeader, w.key, ackedHeader, acknowledged)
	for odd := new(oddAnswers); ; {
		result, err := attempt(keyed, w.kind.keyedMethod, w.request, w.reply)
		w.isInDoubt = w.isInDoubt || result.mayHaveExecuted()
		if !odd.allowAnother(result) {
			return result, err
		}
		// etcd and its proxy must not delay a write that can do without its key.
		if result == unserved && !w.isInDoubt && !client.isStrict {
			continue
		}
		if err := w.pauseAfter(ctx, result, err); err != nil {
			return busy, err
		}
	}
}

// withoutKey sends the write once.
func (w *write) withoutKey(ctx context.Context) error {
	result, err := w.sendOnce(ctx, w.method, w.request, w.reply)
	// Return these errors unchanged. ErrUnknownOutcome would stop etcd's client from retrying lease
	// calls. And etcd gives every error of a lock the code Unknown, so that code does not mean a lost
	// answer.
	if !result.mayHaveExecuted() || w.kind.isRepeatable || w.kind.isOfLine && result == garbled {
		return err
	}
	return w.unknown(ctx, err)
}

// unknown builds an ErrUnknownOutcome. It prefers the context's error as the cause, as etcd's
// client does.
func (w *write) unknown(ctx context.Context, cause error) error {
	if ctx.Err() == nil {
		return unknownOutcome{cause, codes.Unknown}
	}
	if w.kind.isOfLine {
		// Keep the context's code, because programs try a lock with a deadline and then check the code.
		return unknownOutcome{ctx.Err(), status.Code(ended(ctx))}
	}
	return unknownOutcome{ctx.Err(), codes.Unknown}
}
