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

// filesPatience is how long an upload waits while the object store accepts no data. If an upload fails, the node
// normally keeps the files on its own disk. This long timeout applies only if they are too large for that. The files
// stay in the container during the wait.
const filesPatience = 10 * time.Minute

// crowdedTurns limits the concurrent uploads that have more than task.MaxOutputsEntries files. Such uploads need much
// memory: the names of a million files take 40 MB. Each takes one slot of a shares.Pool of this size. An owner gets a
// slot only if the pool then still has as many free slots as the owner holds. A size of 4 therefore allows two such
// uploads for one owner, and three for all owners together.
const crowdedTurns = 4

// Files is the request to upload the files of a container whose program has ended.
type Files struct {
	From  collect.Source
	Paths []string
	Bytes int64 // Bytes is the maximum size of the tar in which the files are uploaded.
	// Silence is how long the upload waits for more data from the container before it is cancelled.
	Silence time.Duration
	// Room is how many bytes the node could keep on its own disk as a fallback if the upload fails. A tar larger than
	// Room has no fallback, so its upload waits much longer (filesPatience) for the object store to recover.
	Room int64
}

// Files uploads a container's files as one tar. The error is objectstore.ErrStalled, ErrUnusable, or an error of
// collect.Outputs.
//
// After an error, final is true if the caller should not retry. That is the case if the object store is unusable. It is
// also the case if the tar is larger than f.Room, because such an upload already uses a long timeout (filesPatience).
func (a *Attempt) Files(ctx context.Context, f Files) (stored task.Outputs, final bool, err error) {
	if a.broken != nil {
		return task.Outputs{}, true, a.broken
	}
	turn := &turn{among: a.crowded, owner: a.owner}
	defer turn.leave()
	stored, final, err = a.tryFiles(ctx, f, turn)
	if errors.Is(err, errCrowded) {
		// This upload has a huge number of files, and only a few such uploads may run at once. It waits for its turn
		// and then starts over. Pausing in the middle instead would tie up one of the node's few upload buffers.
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
	// The Writer gets ctx, and not the child context "collecting", which is cancelled when reading the files times out.
	// collect.Outputs may still need to write the end of the tar after that timeout.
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

// Crowded implements collect.CrowdSink. It is called when an upload turns out to have a huge number of files. Only a
// few such uploads may run at once. Crowded takes one of the slots for them from p.among, or returns errCrowded if none
// is available.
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

// Reserve implements collect.Sink, and always accepts the n bytes. Once the tar has outgrown s.room, it can no longer
// be kept on the node if the upload fails. Reserve then raises the upload's timeout to filesPatience.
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
