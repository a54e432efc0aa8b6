package server

import (
	"context"

	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// Discard deletes an attempt's stdout and stderr from this node after a user has deleted the attempt's task. Discard
// needs no permission check of its own, because Guard.Unary lets only requests from control nodes through.
func (s *Server) Discard(_ context.Context, q *ecsv1.DiscardRequest) (*ecsv1.DiscardAnswer, error) {
	s.spool.Release(wire.ToAttemptID(q.GetToken()))
	return new(ecsv1.DiscardAnswer), nil
}
