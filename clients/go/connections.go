package quorate

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// perConnection holds a dial option's state for each open connection that uses the option.
type perConnection[T any] struct {
	mutex  sync.Mutex
	states map[*grpc.ClientConn]*T
}

// get creates the state on first use. Its lifetime ends when the connection is closed.
func (p *perConnection[T]) get(conn *grpc.ClientConn, create func(lifetime context.Context) *T) *T {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.states == nil {
		p.states = map[*grpc.ClientConn]*T{}
	}
	if p.states[conn] == nil {
		lifetime, end := context.WithCancel(context.Background())
		p.states[conn] = create(lifetime)
		go p.forgetWhenClosed(conn, end)
	}
	return p.states[conn]
}

func (p *perConnection[T]) forgetWhenClosed(conn *grpc.ClientConn, end context.CancelFunc) {
	for state := conn.GetState(); state != connectivity.Shutdown; state = conn.GetState() {
		conn.WaitForStateChange(context.Background(), state)
	}
	end()
	p.mutex.Lock()
	defer p.mutex.Unlock()
	delete(p.states, conn)
}
