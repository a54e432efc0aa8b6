package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"ecs/internal/backupfile"
	"ecs/internal/objectstore/storetest"
	"ecs/ops/backup"
	"ecs/ops/check/doctor"
	"ecs/proto/api"
	"ecs/test/chaos/check"
)

// backupID matches the ID of a backup in a message.
var backupID = regexp.MustCompile(`backup-\d{8}-\d{6}-\w{10}`)

// backupWork asks doctor and `backup test` about the backups, and compares their verdicts with the store. Only the
// goroutine that causes the faults of backups uses it, so no such fault begins during a question.
type backupWork struct {
	c       *cluster
	keyFile string
	harmed  map[string]string // how, by the ID of the backup
	newest  uint64            // the log index of the newest backup that a client was told of
	seen    check.Backups
}

// newBackupWork turns backups on.
func newBackupWork(ctx context.Context, c *cluster) (*backupWork, error) {
	w := &backupWork{c: c, keyFile: filepath.Join(c.dir, "backup.key"), harmed: make(map[string]string)}
	w.seen.Freed = make(map[string]bool)
	_, err := backup.SetKey(ctx, c.controls()[0].client, w.keyFile, false)
	return w, err
}

// backUp has the cluster make a backup, and returns its entry.
func (w *backupWork) backUp(ctx context.Context) (backupfile.Entry, error) {
	ctx, cancel := context.WithTimeout(ctx, batchWithin)
	defer cancel()
	var made *api.Backup
	err := w.c.throughAny(ctx, "a backup", func(ctx context.Context, client *api.Client) (_ bool, err error) {
		made, err = client.BackUp(ctx)
		return true, err
	})
	if err != nil {
		return backupfile.Entry{}, err
	}
	e, _, err := w.read(ctx, made.ID)
	w.newest = max(w.newest, e.Index)
	return e, err
}

// read decrypts a backup. It takes the objects past the server's faults.
func (w *backupWork) read(ctx context.Context, id string) (backupfile.Entry, []backupfile.File, error) {
	private, err := os.ReadFile(w.keyFile)
	if err != nil {
		return backupfile.Entry{}, nil, err
	}
	names, err := w.objectsOf(id)
	copied := new(storetest.Memory)
	for _, name := range names {
		content, unread := w.c.objects.Object(name)
		err = errors.Join(err, unread, copied.Create(ctx, name, content))
	}
	if err != nil {
		return backupfile.Entry{}, nil, err
	}
	return backup.Pick(ctx, copied, string(private), backup.Choice{ID: id})
}

// objectsOf returns the names of the objects of a backup, or of a batch and its items.
func (w *backupWork) objectsOf(id string) (names []string, _ error) {
	all, err := w.c.objects.Names()
	for _, name := range all {
		if strings.Contains(name, "/"+id) {
			names = append(names, name)
		}
	}
	return names, err
}

// askDoctor records the verdict if doctor calls the backups good. Other faults may keep it from doing so.
func (w *backupWork) askDoctor(ctx context.Context, n *node) {
	asking, cancel := context.WithTimeout(ctx, 10*second)
	defer cancel()
	for _, f := range doctor.Run(asking, doctor.Cluster(n.client, doctor.Visitor{})) {
		if f.Check == "backups" && f.Severity == doctor.OK {
			id := backupID.FindString(f.Detail)
			w.record(check.Doctor, id, w.checkNewest(ctx, id))
		}
	}
}

// askAtEnd asks about a new backup after the faults, which may have kept both programs from giving any verdict.
func (w *backupWork) askAtEnd(ctx context.Context) {
	_, _ = w.backUp(ctx) // a run without a verdict fails
	w.askDoctor(ctx, w.c.controls()[0])
	w.askTest(ctx)
}

// checkNewest returns an error unless a backup is in the store unchanged, and no client knows of a newer one.
func (w *backupWork) checkNewest(ctx context.Context, id string) error {
	if how, harmed := w.harmed[id]; harmed {
		return errors.New(how)
	}
	e, _, err := w.read(ctx, id)
	if err == nil && e.Index < w.newest {
		return errors.New("a newer one was made before")
	}
	return err
}

// askTest runs `backup test`, and restores the backup if the command calls it good.
func (w *backupWork) askTest(ctx context.Context) {
	asking, cancel := context.WithTimeout(ctx, 30*second)
	defer cancel()
	said, err := w.ecsctl(asking, "cluster", "backup", "test", w.c.objects.URL, "--key", w.keyFile)
	if err == nil {
		id := backupID.FindString(said)
		w.record(check.BackupTest, id, w.restore(ctx, id))
	}
}

// restore writes the data directory of a control node from a backup.
func (w *backupWork) restore(ctx context.Context, id string) error {
	_, files, err := w.read(ctx, id)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(w.c.dir, "restored")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	data := filepath.Join(dir, "data")
	if err := errors.Join(backup.Unpack(files, dir), os.Mkdir(data, 0o700)); err != nil {
		return err
	}
	snapshot := filepath.Join(dir, backupfile.State)
	_, err = w.ecsctl(ctx, "cluster", "restore", "--copy", "--yes", "--allow-revoked-keys", "--data-dir", data,
		"--raft-addr", "127.0.0.1:"+raftPort, snapshot)
	return err
}

func (w *backupWork) ecsctl(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, filepath.Join(w.c.bin, "ecsctl"), args...)
	cmd.Env = append(os.Environ(), "NO_PROXY="+w.c.net.here())
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // so that it stops its control node
	said, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%w: %s", err, said)
	}
	return string(said), nil
}

func (w *backupWork) record(by, id string, untrue error) {
	v := check.Verdict{By: by, Backup: id}
	if untrue != nil {
		v.Untrue = untrue.Error()
	}
	w.seen.Verdicts = append(w.seen.Verdicts, v)
}
