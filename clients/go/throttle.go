package quorate

import (
	"context"
	"sync"
)

// leastBytes is the lowest limit of a throttle.
const leastBytes = 1 << 20

// A throttle limits the bytes of writes in flight, once a node has reported overload. Resending more
// than the node accepts would waste bandwidth and the node's time.
type throttle struct {
	// turn is held by the first waiting write, so small writes cannot starve a large one.
	turn chan struct{}
	// freed wakes that write.
	freed chan struct{}

	mutex    sync.Mutex
	inFlight int64
	// limit is 0 until the first overload.
	limit int64
}

func newThrottle() *throttle {
	return &throttle{turn: make(chan struct{}, 1), freed: make(chan struct{}, 1)}
}

// An attemptFunc makes one attempt of a call.
type attemptFunc func(ctx context.Context, method string, request, reply any) (verdict, error)

// around makes each attempt wait until its request fits.
func (t *throttle) around(attempt attemptFunc) attemptFunc {
	return func(ctx context.Context, method string, request, reply any) (verdict, error) {
		bytes := sizeOf(request)
		if !t.enter(ctx, bytes) {
			return busy, ended(ctx)
		}
		result, err := attempt(ctx, method, request, reply)
		t.leave(bytes, result, err)
		return result, err
	}
}

// enter returns false if the context ends first.
func (t *throttle) enter(ctx context.Context, bytes int64) bool {
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return false
	}
	for !t.take(bytes) {
		select {
		case <-t.freed:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// take always allows one write, however large.
func (t *throttle) take(bytes int64) bool {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	fits := t.limit == 0 || t.inFlight == 0 || t.inFlight+bytes <= t.limit
	if fits {
		t.inFlight += bytes
	}
	return fits
}

func (t *throttle) leave(bytes int64, result verdict, err error) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.inFlight -= bytes
	if textOf(err) == overloaded {
		// After the last refusal of a burst, only the accepted writes are still in flight.
		if t.limit = t.inFlight; t.limit < leastBytes {
			t.limit = leastBytes
		}
	} else if result == answered && t.limit > 0 {
		t.limit += bytes / 8
	}
	select {
	case t.freed <- struct{}{}:
	default:
	}
}

// sizeOf returns 0 for a request that does not report its size.
func sizeOf(request any) int64 {
	if sized, hasSize := request.(interface{ Size() int }); hasSize {
		return int64(sized.Size())
	}
	return 0
}
