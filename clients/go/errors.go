package quorate

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Test for these errors with errors.Is.
var (
	// ErrUnknownOutcome means that the write may have been executed, or may still be, but at most
	// once. If a timeout or the context is the cause, the error matches that too.
	ErrUnknownOutcome = errors.New("quorate: the write may or may not have been executed")
	// ErrSessionExpired is a cause of ErrUnknownOutcome: the session ended before the write was
	// answered. The next write opens a new session.
	ErrSessionExpired = errors.New("quorate: the session has expired")
	// ErrReplyForgotten is a cause of ErrUnknownOutcome: the session no longer has the reply.
	ErrReplyForgotten = errors.New("quorate: the session has forgotten the reply")
	// ErrUnprotected means that the write was not executed, because it cannot have an idempotency key.
	// Only a client with RequireProtection returns it.
	ErrUnprotected = errors.New("quorate: the write was not executed, because it cannot be protected")
)

type unprotected struct{ cause error }

func (e unprotected) Error() string        { return ErrUnprotected.Error() + ": " + textOf(e.cause) }
func (e unprotected) Is(target error) bool { return target == ErrUnprotected }

// GRPCStatus returns a code that etcd's client does not retry.
func (e unprotected) GRPCStatus() *status.Status {
	return status.New(codes.FailedPrecondition, e.Error())
}

type unknownOutcome struct {
	cause error
	code  codes.Code
}

func (e unknownOutcome) Error() string {
	return ErrUnknownOutcome.Error() + ": " + textOf(e.cause)
}

// visibleCauses are the only causes that Is reports, and there is no Unwrap. If errors.Is found an
// invalid token or one of several other errors, etcd's client 3.6 would send the write again, under
// a new key.
var visibleCauses = []string{
	context.Canceled.Error(),
	context.DeadlineExceeded.Error(),
	noLeader,
	"etcdserver: request timed out",
	"etcdserver: leader changed",
	"etcdserver: server stopped",
}

// Is compares texts, as etcd's client does when it turns a status into one of its own errors.
func (e unknownOutcome) Is(target error) bool {
	switch target {
	case ErrUnknownOutcome:
		return true
	case ErrSessionExpired:
		return isExpired(e.cause)
	case ErrReplyForgotten:
		return isForgotten(e.cause)
	}
	text := textOf(e.cause)
	for _, visible := range visibleCauses {
		if strings.HasPrefix(text, visible) {
			return textOf(target) == text
		}
	}
	return false
}

// GRPCStatus usually hides the code of the cause. After Unavailable, Canceled or DeadlineExceeded,
// etcd's client would send the write again under a new key, or replace the error with the context's.
func (e unknownOutcome) GRPCStatus() *status.Status {
	return status.New(e.code, e.Error())
}

func textOf(err error) string { return status.Convert(err).Message() }

func isExpired(err error) bool {
	return status.Code(err) == codes.FailedPrecondition &&
		strings.HasSuffix(textOf(err), "[session_expired]")
}

func isForgotten(err error) bool {
	return status.Code(err) == codes.FailedPrecondition &&
		strings.HasSuffix(textOf(err), "[stale_request]")
}
