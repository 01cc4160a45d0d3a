package quorate

import (
	"context"
	"fmt"
	"math/rand"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

const (
	firstPause   = 20 * time.Millisecond
	longestPause = 500 * time.Millisecond
	// mostOddAnswers limits the attempts that fail for a reason that may be permanent. gRPC chooses
	// the server, but this many attempts are enough to find the one node that serves a call among
	// proxies and members of etcd.
	mostOddAnswers = 20
	// mostMoves limits how often one call is interrupted at a silent node. On a narrow link, the call's
	// own bytes may be what delays the probe.
	mostMoves = 3
)

// errClosed has the code and the text by which etcd's client recognizes a closed connection.
var errClosed = status.Error(codes.Canceled, "grpc: the client connection is closing")

// A sender makes the attempts of one call, and paces them. etcd's client gives each attempt to the
// next node that it is connected to.
type sender struct {
	conn    *grpc.ClientConn
	router  *router
	invoker grpc.UnaryInvoker
	options []grpc.CallOption
	// step is the time limit of the first attempt, and what each timeout adds to it.
	step            time.Duration
	added           time.Duration
	nextPause       time.Duration
	hasMetOddAnswer bool
	moves           int
	// server is the address that got the latest attempt.
	server string
}

// read repeats a call only if its node is silent. Other failures are left to etcd's client.
func (s *sender) read(ctx context.Context, method string, request, reply any) error {
	for {
		if _, err := s.send(ctx, method, request, reply); err != errSilent {
			return err
		}
	}
}

// send makes an attempt that lasts until ctx ends or the node is silent.
func (s *sender) send(ctx context.Context, method string, request, reply any) (verdict, error) {
	result, err := s.invoke(ctx, s.moves < mostMoves, method, request, reply)
	if err == errSilent {
		s.moves++
	}
	return result, err
}

// sendOnce is for a call that cannot be repeated. Once it is sent, it waits even for a silent node.
func (s *sender) sendOnce(ctx context.Context, method string, request, reply any) (verdict, error) {
	return s.invoke(ctx, false, method, request, reply)
}

func (s *sender) invoke(
	ctx context.Context, isMovable bool, method string, request, reply any,
) (verdict, error) {
	var node peer.Peer
	start := func(ctx context.Context, options ...grpc.CallOption) error {
		return s.invoker(ctx, method, request, reply, s.conn, options...)
	}
	options := append([]grpc.CallOption{grpc.Peer(&node)}, s.options...)
	err := s.router.invoke(ctx, isMovable, start, options)
	s.server = fmt.Sprint(node.Addr)
	return judge(err, node.Addr != nil, request), err
}

// attempt is like send, with a time limit: a node that answers probes may still be unable to write.
func (s *sender) attempt(ctx context.Context, method string, request, reply any) (verdict, error) {
	ctx, cancel := context.WithTimeout(ctx, s.step+s.added)
	defer cancel()
	result, err := s.send(ctx, method, request, reply)
	if result == lost && status.Code(err) == codes.DeadlineExceeded {
		s.added += s.step
	}
	return result, err
}

// insist repeats a call that is safe to repeat, until a server that supports it gives a final
// answer.
func (s *sender) insist(ctx context.Context, method string, request any) (verdict, error) {
	for odd := new(oddAnswers); ; {
		result, err := s.attempt(ctx, method, request, &message{})
		if !odd.allowAnother(result) {
			return result, err
		}
		if err := s.pauseAfter(ctx, result, err); err != nil {
			return busy, err
		}
	}
}

// oddAnswers counts the consecutive attempts that have failed for a reason that may be permanent.
type oddAnswers struct{ count int }

// allowAnother records an attempt, and says whether another attempt can help.
func (o *oddAnswers) allowAnother(result verdict) bool {
	if result == busy || result == lost {
		o.count = 0
		return true
	}
	o.count++
	return (result == garbled || result == unserved) && o.count < mostOddAnswers
}

// pauseAfter is like pause, but waits only briefly if the next server may well serve the call.
func (s *sender) pauseAfter(ctx context.Context, result verdict, failure error) error {
	if result != garbled && result != unserved {
		return s.pause(ctx, failure)
	}
	usual := s.nextPause
	defer func() { s.nextPause = usual }()
	// Do not pause after the first refusal: if the endpoints include a proxy, writes meet it all the
	// time.
	if s.nextPause = firstPause; !s.hasMetOddAnswer {
		s.nextPause = 0
	}
	s.hasMetOddAnswer = true
	return s.pause(ctx, failure)
}

// pause waits before the attempt that follows failure. It returns an error if no further attempt
// may be made.
func (s *sender) pause(ctx context.Context, failure error) error {
	// A caller that uses WithRequireLeader wants to hear of this at once.
	if textOf(failure) == noLeader && requiresLeader(ctx) {
		return failure
	}
	wait := s.nextPause/2 + time.Duration(rand.Int63n(int64(s.nextPause/2)+1))
	if s.nextPause = 2*s.nextPause + firstPause; s.nextPause > longestPause {
		s.nextPause = longestPause
	}
	if !sleep(ctx, wait) {
		return ended(ctx)
	}
	if s.conn.GetState() == connectivity.Shutdown {
		return errClosed
	}
	return nil
}

func requiresLeader(ctx context.Context) bool { return len(outgoing(ctx, "hasleader")) > 0 }

// ended is the error of gRPC for a context that has ended.
func ended(ctx context.Context) error { return status.FromContextError(ctx.Err()).Err() }
