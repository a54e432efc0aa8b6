package server

import (
	"context"

	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// Discard deletes the stored output of an attempt after a user has deleted the attempt's task. Discard does not check
// the caller, because Guard.Unary lets only control nodes through.
func (s *Server) Discard(_ context.Context, q *ecsv1.DiscardRequest) (*ecsv1.DiscardAnswer, error) {
	s.spool.Release(wire.ToAttemptID(q.GetToken()))
	return new(ecsv1.DiscardAnswer), nil
}
