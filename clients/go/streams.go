package quorate

import (
	"context"

	"google.golang.org/grpc"
)

// resumed has the streams that etcd's client opens again after a broken connection.
var resumed = map[string]bool{
	"/etcdserverpb.Watch/Watch":          true,
	"/etcdserverpb.Lease/LeaseKeepAlive": true,
}

// StreamFailover returns a dial option that moves watches and the renewals of leases away from a
// node that has stopped answering. Use it beside ExactlyOnce: gRPC lets one option intercept either
// calls or streams, but not both. Several clients may share it.
func StreamFailover() grpc.DialOption {
	return grpc.WithChainStreamInterceptor(new(streamInterceptor).intercept)
}

type streamInterceptor struct{ routers perConnection[router] }

func (i *streamInterceptor) intercept(
	ctx context.Context, description *grpc.StreamDesc, conn *grpc.ClientConn, method string,
	streamer grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	router := i.routers.get(conn, func(lifetime context.Context) *router {
		return newRouter(lifetime, probeThrough(streamer, conn))
	})
	s := &stream{call: router.newCall(ctx, resumed[method])}
	start := func(ctx context.Context, options ...grpc.CallOption) (err error) {
		s.ClientStream, err = streamer(ctx, description, conn, method, options...)
		return err
	}
	if err := s.call.begin(start, options); err != nil {
		return nil, s.call.end(err)
	}
	go s.endWithContext()
	return s, nil
}

func probeThrough(streamer grpc.Streamer, conn *grpc.ClientConn) starter {
	return func(ctx context.Context, options ...grpc.CallOption) error {
		probe, err := streamer(ctx, &grpc.StreamDesc{}, conn, probeMethod, options...)
		if err != nil {
			return err
		}
		// RecvMsg reports a failure to send too.
		_ = probe.SendMsg(newProbe())
		return probe.RecvMsg(&message{})
	}
}

// A stream counts as unanswered for as long as it is open.
type stream struct {
	grpc.ClientStream
	call *call
}

func (s *stream) RecvMsg(response any) error {
	if err := s.ClientStream.RecvMsg(response); err != nil {
		return s.call.end(err)
	}
	s.call.heard()
	return nil
}

// endWithContext covers a program that cancels a stream without reading it to its end.
func (s *stream) endWithContext() {
	select {
	case <-s.call.ctx.Done():
		_ = s.call.end(ended(s.call.ctx))
	case <-s.call.router.lifetime.Done():
	}
}
