package quorate

import (
	"context"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// mostPicks limits how often gRPC is asked for another node. Its round robin is shared with
// concurrent calls, so one call may get the same node several times.
const mostPicks = 20

var errDeclined = status.Error(codes.Unavailable, "quorate: not sent, to try another node")

// A starter passes a call to gRPC.
type starter func(context.Context, ...grpc.CallOption) error

// A pick sees which node gRPC has chosen for a call, and can decline it before anything is sent.
//
// It acts as the call's credentials, which gRPC asks for at that moment. A balancer or a dialer could
// also avoid a node, but would replace the one that etcd's client or the program has set.
type pick struct {
	accepts func(address string) bool
	// own is the program's credentials for this call, if it has any.
	own        credentials.PerRPCCredentials
	isAccepted atomic.Bool
	isDeclined atomic.Bool
}

// startAt starts a call at a node that is accepted. It returns errDeclined if gRPC offers none.
func startAt(
	ctx context.Context, accepts func(address string) bool, start starter, options []grpc.CallOption,
) error {
	for picks := 0; picks < mostPicks; picks++ {
		p := &pick{accepts: accepts, own: credentialsIn(options)}
		err := start(ctx, append(options[:len(options):len(options)], grpc.PerRPCCredentials(p))...)
		if p.isAccepted.Load() || !p.isDeclined.Load() {
			return err
		}
	}
	return errDeclined
}

func credentialsIn(options []grpc.CallOption) (last credentials.PerRPCCredentials) {
	for _, option := range options {
		if option, isCredentials := option.(grpc.PerRPCCredsCallOption); isCredentials {
			last = option.Creds
		}
	}
	return last
}

// GetRequestMetadata runs again if gRPC itself repeats the call. Such a repetition is never declined,
// because the error would hide that the call was sent.
func (p *pick) GetRequestMetadata(ctx context.Context, uri ...string) (map[string]string, error) {
	node, isKnown := peer.FromContext(ctx)
	if isKnown && node.Addr != nil && !p.accepts(node.Addr.String()) && !p.isAccepted.Load() {
		p.isDeclined.Store(true)
		return nil, errDeclined
	}
	p.isAccepted.Store(true)
	if p.own == nil {
		return nil, nil
	}
	return p.own.GetRequestMetadata(ctx, uri...)
}

func (p *pick) RequireTransportSecurity() bool {
	return p.own != nil && p.own.RequireTransportSecurity()
}
