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

// filesPatience is how long an upload waits for an object store that accepts no data. This long wait applies only if
// the files are too large to be stored on the node instead. The files stay in the container during the wait.
const filesPatience = 10 * time.Minute

// crowdedTurns limits how many uploads with more than task.MaxOutputsEntries files run at the same time. It is the size
// of a shares.Pool, which always keeps a part free for other owners. With a size of 4, one owner can run two such
// uploads, and all owners together can run three. The limit is needed because the names of a million files take 40 MB
// of memory.
const crowdedTurns = 4

// Files is the request to upload the files of a container whose program has ended.
type Files struct {
	From  collect.Source
	Paths []string
	Bytes int64 // Bytes is the maximum size of the tar.
	// Silence is how long reading the container's files may produce no data before the upload is cancelled.
	Silence time.Duration
	// Room is how many bytes the node could store on its own disk if the upload fails. A larger tar would be lost, so
	// its upload waits much longer (filesPatience) for a failing object store.
	Room int64
}

// Files uploads a container's files as one tar. The error is objectstore.ErrStalled, ErrUnusable, or an error of
// collect.Outputs.
//
// After an error, final is true if a retry is pointless. That is the case if the object store is unusable, or if this
// upload already had the long timeout filesPatience.
func (a *Attempt) Files(ctx context.Context, f Files) (stored task.Outputs, final bool, err error) {
	if a.broken != nil {
		return task.Outputs{}, true, a.broken
	}
	turn := &turn{among: a.crowded, owner: a.owner}
	defer turn.leave()
	stored, final, err = a.tryFiles(ctx, f, turn)
	if errors.Is(err, errCrowded) {
		// Too many uploads with very many files are running. This upload waits for permission and then starts over. It
		// does not wait midway, because it would then hold one of the node's few upload buffers.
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
	// The Writer gets ctx, and not the context named collecting below. That context ends when reading the files times
	// out, but collect.Outputs may still have to write the end of the tar then.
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

// turn is the permission for one upload to contain more than task.MaxOutputsEntries files. Only a few uploads can hold
// this permission at the same time.
type turn struct {
	among *shares.Pool
	owner string
	taken bool
}

// Crowded is called when an upload turns out to have very many files. It takes the permission for such an upload, or
// returns errCrowded if other uploads hold all permissions. It implements collect.CrowdSink.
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

// sink writes a tar to the object store.
type sink struct {
	*turn
	to *objectstore.Writer
	// room is how many more bytes of the tar the node could store on its own disk if the upload fails.
	room    int64
	silence time.Duration
	// silent is the timer that cancels the reading of the files if no data arrives. It is stopped while a write waits
	// for the object store.
	silent *time.Timer
}

// Reserve accepts n more bytes for the tar. Once the tar is too large to be stored on the node instead, Reserve makes
// the upload wait longer for a failing object store. It implements collect.Sink.
func (s *sink) Reserve(n int64) bool {
	if s.room -= n; s.room < 0 {
		s.to.Patience = filesPatience
	}
	return true
}

// Write sends p to the object store. It implements collect.Sink.
func (s *sink) Write(p []byte) (int, error) {
	s.silent.Stop()
	defer s.silent.Reset(s.silence)
	return s.to.Write(p)
}
