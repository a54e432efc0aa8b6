// Package logrpc connects the logs of different nodes over gRPC. It passes on the correlation id of a request, and
// serves the recent log lines that have such an id.
package logrpc

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/internal/telemetry"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// The maximum that one node returns, whatever the request asks for.
const (
	MaxLogLines = 5000
	MaxLogBytes = 1 << 20
)

// LogServer implements rpc.LogsServer with the Ring of its process.
type LogServer struct {
	rpc.UnimplementedLogsServer
	ring  *telemetry.Ring
	admit func(context.Context) error
}

// NewLogServer serves the lines in ring to callers that admit accepts; nil: to all
// callers. ring may be nil.
func NewLogServer(ring *telemetry.Ring, admit func(context.Context) error) *LogServer {
	return &LogServer{ring: ring, admit: admit}
}

// Find returns the newest lines of one correlation id, oldest first.
func (s *LogServer) Find(ctx context.Context, q *ecsv1.LogRequest) (*ecsv1.LogAnswer, error) {
	if s.admit != nil {
		if err := s.admit(ctx); err != nil {
			return nil, status.Error(codes.PermissionDenied, err.Error())
		}
	}
	if q.GetCid() == "" {
		return nil, status.Error(codes.InvalidArgument, "a correlation id is required")
	}
	return FindLogs(s.ring, q), nil
}

// FindLogs answers q with lines from ring, which may be nil.
func FindLogs(ring *telemetry.Ring, q *ecsv1.LogRequest) *ecsv1.LogAnswer {
	if ring == nil {
		return &ecsv1.LogAnswer{}
	}
	found := ring.Find(telemetry.Search{CID: q.GetCid(), Owner: q.GetOwner(),
		Lines: int(min(q.GetLines(), MaxLogLines)), Bytes: int(min(q.GetBytes(), MaxLogBytes))})
	answer := &ecsv1.LogAnswer{Lines: found.Lines, Cut: found.Cut}
	if !found.Since.IsZero() {
		answer.Since = found.Since.UnixNano()
	}
	return answer
}
