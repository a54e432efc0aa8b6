package startup

import (
	"context"
	"time"

	"ecs/internal/backupfile"
	"ecs/internal/objectstore/connect"
	"ecs/ops/backup"
	"ecs/ops/enroll"
	"ecs/ops/gce/handover"
)

// restore restores a backup if `ecsctl dep restore` has made this instance for that, and reports whether it has.
// It never does so once any instance has published an authority, not even if this one has lost its disk since.
func (in *instance) restore(ctx context.Context, daemon enroll.Daemon) (bool, error) {
	if in.bucket == "" || daemon.About.Awaits == nil && !backup.Interrupted(enroll.ControlDir) {
		return false, nil
	}
	bucket, err := connect.Open("gs://"+in.bucket, "")
	if err != nil {
		return false, err
	}
	mailbox := handover.Mailbox{Bucket: bucket}
	order, err := mailbox.Order(ctx)
	if err != nil || order.Instance != in.self.Name {
		return false, err
	}
	if formed, err := in.formed(ctx); err != nil || formed {
		return false, err
	}
	in.say("waiting until `ecsctl dep restore` sends " + order.Backup + "; run that command again if it has ended")
	restorer := backup.Restorer{Founder: enroll.Founder{Dir: enroll.ControlDir, Say: in.say}, Store: "gs://" + in.results}
	err = mailbox.Receive(ctx, order, 2*time.Second, func(files []backupfile.File) error {
		saved, err := backup.Parse(files)
		if err != nil {
			return err
		}
		return restorer.Run(ctx, saved)
	})
	return err == nil, err
}
