package server

import (
	"context"

	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// Discard deletes the output of an attempt whose task was deleted on request. Guard.Unary admits only
// control nodes.
func (s *Server) Discard(_ context.Context, q *ecsv1.DiscardRequest) (*ecsv1.DiscardAnswer, error) {
	s.spool.Release(wire.ToAttemptID(q.GetToken()))
	return new(ecsv1.DiscardAnswer), nil
}
