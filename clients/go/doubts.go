package quorate

import (
	"context"

	"google.golang.org/grpc/metadata"
)

// addDoubt remembers an unlock or a resignation that may still be executed. If it arrived late, it
// would release a later lock with the same lease.
func (c *client) addDoubt(key string, login login) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.doubts[key] = login
}

// settleDoubts makes sure that none of the caller's unlocks and resignations with an unknown
// outcome can still be executed. It uses up the idempotency key of each with a write that changes
// nothing: the revocation of lease 0.
func (c *client) settleDoubts(ctx context.Context, sender *sender) error {
	for _, key := range c.doubtsOf(loginOf(ctx)) {
		keyed := metadata.AppendToOutgoingContext(ctx, keyHeader, key)
		result, err := sender.insist(keyed, revokeMethod, &message{})
		switch {
		case result == unserved && c.isStrict:
			return unprotected{err}
		case result == busy, result == loggedOut, result == garbled:
			return err
		}
		c.mutex.Lock()
		delete(c.doubts, key)
		c.mutex.Unlock()
	}
	return nil
}

func (c *client) doubtsOf(caller login) (keys []string) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	for key, login := range c.doubts {
		if login == caller {
			keys = append(keys, key)
		}
	}
	return keys
}
