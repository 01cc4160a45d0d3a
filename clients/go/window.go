package quorate

import (
	"context"
	"sync"
	"time"
)

// holdFor is how long a waiter for a lock keeps its id unacknowledged. After that time it has
// either joined the wait queue, or it gets a new idempotency key.
const holdFor = 10 * time.Second

// A window hands out the ids of a session's writes. The session keeps only the replies with the
// highest ids. So a new write waits if its reply would push out the reply of the oldest unfinished
// write.
type window struct {
	// places has an element for each id in (finished, last]. A channel serves its waiters in order.
	places chan struct{}

	mutex sync.Mutex
	last  uint64
	// All writes up to finished have ended. early has the later ones that have ended too.
	finished uint64
	early    map[uint64]bool
	// holds has the waiters that have left the window, the oldest first.
	holds []*hold
}

// A hold keeps an id unacknowledged, because the cluster does not execute a write whose id is
// acknowledged.
type hold struct {
	// acknowledged is the highest id that may be acknowledged while the hold lasts.
	acknowledged uint64
	until        time.Time
}

func newWindow(size uint64) *window {
	return &window{places: make(chan struct{}, size), early: map[uint64]bool{}}
}

// enter waits for a slot, and returns a new id. The caller must pass it to leave.
func (w *window) enter(ctx context.Context) (uint64, error) {
	select {
	case w.places <- struct{}{}:
	case <-ctx.Done():
		return 0, ended(ctx)
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.last++
	return w.last, nil
}

func (w *window) leave(id uint64) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.early[id] = true
	for w.early[w.finished+1] {
		w.finished++
		delete(w.early, w.finished)
		<-w.places
	}
}

// leaveAndHold frees the slot of a write that is still open. Call release when it has ended.
func (w *window) leaveAndHold(id uint64) (release func()) {
	w.mutex.Lock()
	held := &hold{acknowledged: w.finished, until: time.Now().Add(holdFor)}
	w.holds = append(w.holds, held)
	w.mutex.Unlock()
	w.leave(id)
	return func() {
		w.mutex.Lock()
		defer w.mutex.Unlock()
		held.until = time.Time{}
	}
}

// acknowledged returns the id up to which the cluster may forget the replies.
func (w *window) acknowledged() uint64 {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	for now := time.Now(); len(w.holds) > 0; w.holds = w.holds[1:] {
		if w.holds[0].until.After(now) {
			return w.holds[0].acknowledged
		}
	}
	return w.finished
}
