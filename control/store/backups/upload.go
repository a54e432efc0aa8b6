package backups

import (
	"context"
	"io"

	"golang.org/x/time/rate"

	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/task"
)

const (
	// bytesPerSecond limits how fast the state is read, so that a backup takes only a few percent of one core from the
	// node's other work. The state is read twice, so the largest one, of 8 GiB, takes 55 min.
	bytesPerSecond = 5 << 20
	burstBytes     = 256 << 10
	// uploader stands in the place of an owner when the memory for uploads is shared. No key or team has such a name.
	uploader = "the backup"
)

// upload encrypts a state and the cluster's keys into the store, and returns the size in bytes. It also writes the
// encrypted bytes to sum.
func (s *Service) upload(
	ctx context.Context, e backupfile.Entry, key string, sn *state.Snapshot, sum io.Writer,
) (int64, error) {
	files, err := s.cfg.Keys().Files(s.cfg.Store.URL())
	if err != nil {
		return 0, err
	}
	term, limit := s.cfg.Term(), rate.NewLimiter(bytesPerSecond, burstBytes)
	generate := func(w io.Writer) error { return sn.Archive(paced{ctx, limit, s.pending, w}, term) }
	saved := backupfile.File{Name: backupfile.State, Generate: generate}
	upload := s.cfg.Store.Begin(ctx, uploader, task.ID(e.ID), backupfile.Stream)
	defer upload.Close() // after an error, the objects are deleted with their folder
	files = append([]backupfile.File{saved}, files...)
	if err := backupfile.Write(io.MultiWriter(upload, sum), key, e.Time, files); err != nil {
		return 0, err
	}
	if err := upload.Finish(); err != nil {
		return 0, err
	}
	return upload.Size(), nil
}

// paced is a writer with a limited rate. It drops the limit once a change waits, either for this backup or for its end.
type paced struct {
	ctx     context.Context
	limit   *rate.Limiter
	pending *pendingChanges
	to      io.Writer
}

func (p paced) Write(data []byte) (int, error) {
	if p.limit.Limit() == rate.Inf {
		return p.to.Write(data)
	}
	if _, waits := p.pending.longestWait(); waits {
		p.limit.SetLimit(rate.Inf)
	}
	if err := p.limit.WaitN(p.ctx, min(len(data), burstBytes)); err != nil {
		return 0, err
	}
	return p.to.Write(data)
}
