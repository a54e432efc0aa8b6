package tunnel

import (
	"context"
	"errors"
	"time"

	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// helperPath is where agents put the helper in a container.
	helperPath = "/.ecs/helper"
	// These limit the time and the memory for the list of processes in HasWork.
	workWithin, workListBytes = 10 * time.Second, 256 << 10
)

var errLongList = &task.Error{Code: task.CodeTooLarge, Message: "the list of processes is too long"}

// HasWork reports whether a running sandbox has processes of its user, or whether that cannot be ruled out. But it returns
// false if the helper has ended, because nobody can use such a sandbox.
func (s *Dialer) HasWork(ctx context.Context, t *task.Task) bool {
	ctx, cancel := context.WithTimeout(ctx, workWithin)
	defer cancel()
	left := workListBytes
	all, err := s.Client(t).Processes(ctx, func(bytes int) error {
		if left -= bytes; left < 0 {
			return errLongList
		}
		return nil
	})
	if err != nil {
		return !errors.Is(err, &api.Problem{Code: api.CodeNoExec})
	}
	return sandbox.HasWork(all, helperPath)
}
