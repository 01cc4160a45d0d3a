package quorate

import (
	"fmt"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A verdict is what the result of one attempt says about the write. "Not executed" holds for that
// attempt only.
type verdict int

const (
	// answered is the write's own result. The session gives it to every attempt.
	answered verdict = iota
	// busy means not executed, and that another attempt may succeed.
	busy
	// refused means not executed, for a lasting reason.
	refused
	// loggedOut means not executed, and that etcd's client may log in again.
	loggedOut
	// expired means not executed, because the session has ended.
	expired
	// invalid means not executed. The cause may be the idempotency key, which is allowed only for a
	// write of one log entry.
	invalid
	// unserved means not executed, because the server does not have the method.
	unserved
	// displaced means that the key is not in the wait queue of a lock, and will never be.
	displaced
	// lost means perhaps executed, and that another attempt may get the answer.
	lost
	// garbled is like lost, but the failure may be permanent.
	garbled
	// unanswerable means perhaps executed, and that no attempt will get the answer.
	unanswerable
)

func (v verdict) mayHaveExecuted() bool { return v == lost || v == garbled || v == unanswerable }

const (
	noLeader   = "etcdserver: no leader"
	overloaded = "etcdserver: too many requests"
)

// etcd's clients compare these texts too, so they do not change.
var verdictsByText = map[string]verdict{
	"etcdserver: key not found":                                answered,
	"etcdserver: requested lease not found":                    answered,
	"etcdserver: lease already exists":                         answered,
	"etcdserver: mvcc: required revision has been compacted":   answered,
	"etcdserver: mvcc: required revision is a future revision": answered,
	"mutex: session is expired":                                answered,
	"election: not leader":                                     answered,
	`"leader" field must be provided`:                          answered,
	noLeader:                                                   busy,
	"there is no connection available":                         busy,
	overloaded:                                                 busy,
	"etcdserver: invalid auth token":                           loggedOut,
	"etcdserver: user name is empty":                           loggedOut,
}

// judge classifies the result of an attempt. wasSent is false if it got no connection.
func judge(err error, wasSent bool, request any) verdict {
	if err == nil {
		return answered
	}
	text := textOf(err)
	if known, isKnown := verdictsByText[text]; isKnown {
		return known
	}
	code := status.Code(err)
	isPassing := code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.Canceled
	switch {
	case isPassing && wasSent:
		return lost
	case isPassing:
		return busy
	case !wasSent:
		return refused
	case code == codes.Unknown || code == codes.Internal || code == codes.DataLoss:
		return garbled
	case code == codes.Unimplemented:
		return unserved
	case isExpired(err):
		return expired
	case code == codes.FailedPrecondition && strings.HasSuffix(text, "[place_gone]"):
		return displaced
	case isForgotten(err), isAnswerLost(code, text, request):
		return unanswerable
	case code == codes.InvalidArgument && !strings.HasPrefix(text, "etcdserver: "):
		return invalid
	}
	return refused
}

// isAnswerLost recognizes the errors that come after the write has been executed.
func isAnswerLost(code codes.Code, text string, request any) bool {
	if code == codes.FailedPrecondition {
		return strings.Contains(text, " was executed, but ")
	}
	if code != codes.ResourceExhausted || !strings.HasPrefix(text, "grpc: received message") {
		return false
	}
	// gRPC uses the same text for a request that the server finds too large.
	sized, hasSize := request.(interface{ Size() int })
	return !hasSize || !strings.Contains(text, fmt.Sprintf("(%d vs.", sized.Size()))
}
