package tunnel

import (
	"context"
	"io"
	"time"

	"ecs/internal/sandbox"
	"ecs/internal/task"
)

// Observer is like Client, but only calls the container that a running task has now. It never resumes a sandbox.
func (s *Dialer) Observer(t *task.Task) sandbox.Client {
	return sandbox.Client{Open: func(ctx context.Context) (io.ReadWriteCloser, error) {
		if err := s.machineLost(t); err != nil {
			return nil, err
		}
		return s.callTo(ctx, t, time.Now().Add(s.Limits.Reply)), nil
	}}
}
