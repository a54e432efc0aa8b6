package logrpc

import (
	"context"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"ecs/internal/telemetry"
)

// UnaryClientCID sends the context's correlation id with a call.
func UnaryClientCID() grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn,
		invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		return invoke(outgoing(ctx), method, req, reply, cc, opts...)
	}
}

// StreamClientCID sends the context's correlation id with a stream.
func StreamClientCID() grpc.StreamClientInterceptor {
	return func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string,
		stream grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		return stream(outgoing(ctx), desc, cc, method, opts...)
	}
}

// UnaryServerCID adds the caller's correlation id to the handler's context.
func UnaryServerCID() grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		return handle(incoming(ctx), req)
	}
}

// StreamServerCID adds the caller's correlation id to the handler's context.
func StreamServerCID() grpc.StreamServerInterceptor {
	return func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		return handle(srv, cidStream{s, incoming(s.Context())})
	}
}

type cidStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s cidStream) Context() context.Context { return s.ctx }

func outgoing(ctx context.Context) context.Context {
	if cid := telemetry.CID(ctx); cid != "" && printable(cid) {
		return metadata.AppendToOutgoingContext(ctx, telemetry.CIDMetadata, cid)
	}
	return ctx
}

// printable reports whether gRPC accepts s as a header value. Otherwise it would fail the
// whole call.
func printable(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) < 0
}

func incoming(ctx context.Context) context.Context {
	if cids := metadata.ValueFromIncomingContext(ctx, telemetry.CIDMetadata); len(cids) > 0 {
		return telemetry.WithCID(ctx, cids[0])
	}
	return ctx
}
