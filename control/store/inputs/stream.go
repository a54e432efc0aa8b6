package inputs

import (
	"context"
	"io"

	"ecs/internal/task"
)

// KeepStream stores what write writes as the stream with that name in a folder, which the state must know already. It
// returns the stream's size, and records nothing. ctx is as for Begin. The errors are those of write and of the store,
// ErrNoStore, ErrBusy and ErrEmpty.
func (k *Keeper) KeepStream(ctx context.Context, owner string, folder task.ID, name string, write func(io.Writer) error) (int64, error) {
	u := k.Begin(ctx, &task.Task{ID: folder, Owner: owner})
	defer u.Close()
	u.files.Name, u.inUse = name, true // after an error, the objects go with their folder
	if err := write(strictUpload{u}); err != nil {
		return 0, err
	}
	return u.size(), u.finish()
}

// strictUpload is an Upload whose Write reports errors at once.
type strictUpload struct{ *Upload }

func (u strictUpload) Write(p []byte) (int, error) {
	n, _ := u.Upload.Write(p)
	return n, u.err
}
