package quorate

import (
	"context"
	"sync"
)

// A window hands out the ids of a session's writes. The session keeps the replies with the highest
// ids, so a new write waits if it would push out the reply of the oldest unfinished one.
type window struct {
	// places has an element for each id in (finished, last]. A channel serves its waiters in order.
	places chan struct{}

	mutex sync.Mutex
	last  uint64
	// All writes up to finished have ended. early has the later ones that have ended too.
	finished uint64
	early    map[uint64]bool
}

func newWindow(size uint64) *window {
	return &window{places: make(chan struct{}, size), early: map[uint64]bool{}}
}

// enter waits for a place, and returns a new id. The caller must pass it to leave.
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
