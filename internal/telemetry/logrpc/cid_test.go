package logrpc

import (
	"context"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"ecs/internal/telemetry"
)

func TestCorrelationIDTravelsOverGRPC(t *testing.T) {
	for _, tc := range []struct{ sent, want string }{
		{"abc-1", "abc-1"}, {"", ""}, {"bad\nid", ""},
	} {
		ctx := telemetry.WithCID(context.Background(), tc.sent)
		var arrived context.Context
		invoke := func(ctx context.Context, _ string, _, _ any, _ *grpc.ClientConn, _ ...grpc.CallOption) error {
			md, _ := metadata.FromOutgoingContext(ctx)
			arrived = metadata.NewIncomingContext(context.Background(), md)
			return nil
		}
		if err := UnaryClientCID()(ctx, "/m", nil, nil, nil, invoke); err != nil {
			t.Fatal(err)
		}
		got, _ := UnaryServerCID()(arrived, nil, nil, func(ctx context.Context, _ any) (any, error) { return telemetry.CID(ctx), nil })
		if got != tc.want {
			t.Errorf("sent %q over a call: got %q, want %q", tc.sent, got, tc.want)
		}
		stream := func(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, _ string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
			md, _ := metadata.FromOutgoingContext(ctx)
			arrived = metadata.NewIncomingContext(context.Background(), md)
			return nil, nil
		}
		if _, err := StreamClientCID()(ctx, nil, nil, "/m", stream); err != nil {
			t.Fatal(err)
		}
		err := StreamServerCID()(nil, serverStream{ctx: arrived}, nil, func(_ any, s grpc.ServerStream) error {
			got = telemetry.CID(s.Context())
			return nil
		})
		if err != nil || got != tc.want {
			t.Errorf("sent %q over a stream: got %q, %v, want %q", tc.sent, got, err, tc.want)
		}
	}
}

type serverStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s serverStream) Context() context.Context { return s.ctx }
