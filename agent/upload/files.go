package upload

import (
	"context"
	"errors"
	"time"

	"ecs/agent/runtime/collect"
	"ecs/internal/objectstore"
	"ecs/internal/shares"
	"ecs/internal/task"
)

// filesPatience is how long an upload waits for an object store that accepts no data, if the files would not fit into
// the spool. The files stay in the container meanwhile.
const filesPatience = 10 * time.Minute

// crowdedTurns is the size of the pool that limits concurrent uploads of more than task.MaxOutputsEntries files. With
// this size, one owner can run two such uploads, and all owners together can run three. The limit is needed because the
// names of a million files take 40 MB of memory.
const crowdedTurns = 4

// Files is the request to upload the files of a container whose program has ended.
type Files struct {
	From  collect.Source
	Paths []string
	Bytes int64 // Bytes is the maximum size of the tar.
	// Silence is how long the collection may go on without adding any data to the tar.
	Silence time.Duration
	// Room is how many bytes the spool could take if the upload fails. If the tar grows beyond that size, the upload
	// waits much longer (filesPatience) for a failing store.
	Room int64
}

// Files uploads a container's files as one tar. The error is objectstore.ErrStalled, ErrUnusable, or an error of
// collect.Outputs. After an error, final is true if a retry is pointless, because the store is unusable or the upload
// was already allowed to wait for filesPatience.
func (a *Attempt) Files(ctx context.Context, f Files) (stored task.Outputs, final bool, err error) {
	if a.broken != nil {
		return task.Outputs{}, true, a.broken
	}
	turn := &turn{among: a.crowded, owner: a.owner}
	defer turn.leave()
	stored, final, err = a.tryFiles(ctx, f, turn)
	if errors.Is(err, errCrowded) {
		// The upload starts over once it has a turn, because it must not hold one of the node's few buffers while it
		// waits.
		if err = turn.await(ctx); err == nil {
			stored, final, err = a.tryFiles(ctx, f, turn)
		}
	}
	if err != nil {
		a.failed(task.StreamOutputs, err)
	}
	return stored, final, err
}

func (a *Attempt) tryFiles(ctx context.Context, f Files, turn *turn) (stored task.Outputs, final bool, err error) {
	name := objectstore.NewName(task.StreamOutputs)
	// The Writer uses ctx and not the collection's context, because collect.Outputs may still write the end of the tar
	// after the collection has timed out.
	to := &sink{turn: turn, to: a.uploader.Writer(ctx, a.owner, a.folder, name, 0), room: f.Room, silence: f.Silence}
	defer to.to.Discard()
	collecting, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	to.silent = time.AfterFunc(f.Silence, func() { cancel(collect.ErrTimeout) })
	defer to.silent.Stop()
	limits := collect.Limits{Bytes: f.Bytes, Entries: task.MaxStoredEntries}
	if stored, err = collect.Outputs(collecting, f.From, f.Paths, to, limits); err == nil {
		err = to.to.Close()
	}
	if err != nil {
		return task.Outputs{}, to.room < 0, err
	}
	stored.Stored = name
	return stored, false, nil
}

var errCrowded = errors.New("other tasks are uploading very many files")

// turn is the permission to upload more than task.MaxOutputsEntries files.
type turn struct {
	among *shares.Pool
	owner string
	taken bool
}

// Crowded implements collect.CrowdSink. It takes a turn if one is free.
func (p *turn) Crowded() error {
	if p.taken = p.taken || p.among.Take(p.owner, 1); !p.taken {
		return errCrowded
	}
	return nil
}

func (p *turn) await(ctx context.Context) error {
	if p.taken = p.among.Await(ctx, p.owner, 1) == nil; !p.taken {
		return context.Cause(ctx)
	}
	return nil
}

func (p *turn) leave() {
	if p.taken {
		p.among.Release(p.owner, 1)
	}
}

// sink writes a tar to the store.
type sink struct {
	*turn
	to      *objectstore.Writer
	room    int64 // room is how many more bytes the spool could take.
	silence time.Duration
	silent  *time.Timer // silent cancels the collection. It is stopped while a write waits for the store.
}

// Reserve implements collect.Sink.
func (s *sink) Reserve(n int64) bool {
	if s.room -= n; s.room < 0 {
		s.to.Patience = filesPatience
	}
	return true
}

// Write implements collect.Sink.
func (s *sink) Write(p []byte) (int, error) {
	s.silent.Stop()
	defer s.silent.Reset(s.silence)
	return s.to.Write(p)
}
