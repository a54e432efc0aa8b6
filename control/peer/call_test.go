package peer

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"ecs/control/replica"
	"ecs/control/state"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// carried passes a call's metadata to a server instead of making the call.
type carried struct {
	grpc.ClientConnInterface
	server *Service
}

func (c carried) Invoke(ctx context.Context, _ string, _, _ any, _ ...grpc.CallOption) error {
	sent, _ := metadata.FromOutgoingContext(ctx)
	return c.server.checkIncarnation(metadata.NewIncomingContext(context.Background(), sent))
}

func TestCallsFromForeignControlNodesAreRefused(t *testing.T) {
	of := func(l state.IncarnationID) *Service {
		s := &Service{store: state.NewStore(state.Limits{})}
		s.raft = replica.New(replica.Config{Store: s.store})
		if l.Cluster == "" {
			return s
		}
		data, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(state.Found{Cluster: l.Cluster}, time.Now())}})
		if err == nil {
			_, err = s.store.Apply(1, data)
		}
		if err != nil {
			t.Fatal(err)
		}
		if l.Recovery != "" {
			s.store.Recovered(100, l.Recovery)
		}
		return s
	}
	ours := of(state.IncarnationID{Cluster: "one", Recovery: "r"})
	for _, tt := range []struct {
		name   string
		caller state.IncarnationID
		want   bool
	}{
		{"the same history", state.IncarnationID{Cluster: "one", Recovery: "r"}, true},
		{"a node without state", state.IncarnationID{}, true},
		{"a node from before the recovery", state.IncarnationID{Cluster: "one"}, false},
		{"a node of another cluster", state.IncarnationID{Cluster: "two", Recovery: "r"}, false},
	} {
		_, err := rpc.NewPeersClient(incarnationConn{carried{server: ours}, of(tt.caller).raft}).Go(t.Context(), &ecsv1.GoRequest{})
		if (err == nil) != tt.want {
			t.Errorf("%s: got %v, want it accepted: %v", tt.name, err, tt.want)
		}
	}
}
