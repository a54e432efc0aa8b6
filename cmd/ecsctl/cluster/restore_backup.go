package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/daemon/admin"
	"ecs/ops/backup"
)

// isBackup reports whether a place has an encrypted backup, and not a snapshot. It reads no pipe.
func isBackup(place string) bool {
	info, err := os.Stat(place)
	if err != nil || !info.Mode().IsRegular() {
		return backup.Source{Place: place}.InStore() || err == nil && info.IsDir()
	}
	f, err := os.Open(place)
	if err != nil {
		return false
	}
	defer f.Close()
	const header = "age-encryption.org/"
	start, _ := io.ReadAll(io.LimitReader(f, int64(len(header))))
	return string(start) == header
}

// isSnapshot reports whether a place is a file of `ecsctl cluster snapshot`. It reads no pipe.
func isSnapshot(place string) bool {
	info, err := os.Stat(place)
	return err == nil && info.Mode().IsRegular() && !isBackup(place)
}

// restoreBackup restores the backup in a place, and prints what `cluster init` does. withoutBackups accepts that the
// later backups of a backup file cannot be read.
func restoreBackup(
	ctx context.Context, e *cli.Env, source *sourceFlags, place string, r backup.Restorer, yes, withoutBackups bool,
) error {
	found, err := source.read(ctx, place)
	if err != nil {
		return err
	}
	if r.Store = found.Store; source.Credentials != "" {
		if r.Credentials, err = os.ReadFile(source.Credentials); err != nil {
			return err
		}
	}
	saved, err := backup.Parse(found.Files)
	if err != nil {
		return err
	}
	saved.IsForCopy = r.Copy
	found.Files = nil // They would double the memory for the state.
	unread := source.keepRevocations(ctx, cmp.Or(found.Store, saved.Store()), saved)
	if unread != nil && source.InStore() {
		return fmt.Errorf("nothing was changed, because %w", unread)
	}
	if unread != nil && !withoutBackups {
		return cli.Usagef("nothing was changed, because %w. If you cannot read the store, "+
			"add --allow-revoked-keys to accept that revoked keys may work again", unread)
	}
	// A run that continues an interrupted one does not call Confirm.
	showChanges := sync.OnceFunc(func() { printChanges(e, saved) })
	r.Confirm = func() error {
		e.Progress(fmt.Sprintf("%s of the cluster %s is %s old, and has %s", found.Name, saved.Name(), cli.Age(saved.Time, time.Now()), describe(saved.State)))
		showChanges()
		if err := errors.Join(unread, lookUpLayers(ctx, source, found, saved)); err != nil {
			e.SayWarning(err.Error())
		}
		warning := restoreWarning
		if r.Copy {
			warning = copyWarning
		}
		return confirm(e, strings.ReplaceAll(warning, "snapshot", "backup"), yes)
	}
	if err := r.Run(ctx, saved); err != nil {
		return err
	}
	showChanges()
	if err := invite(ctx, e, r.Founder); err != nil {
		return err
	}
	if saved.LacksAdminKey(time.Now()) {
		if err := printAdminKey(ctx, e, r.Founder.Dir); err != nil {
			return err
		}
	}
	incomplete := errors.Join(unread, saved.Changes.CheckComplete(), lookUpLayers(ctx, source, found, saved))
	if incomplete != nil {
		incomplete = fmt.Errorf("the cluster is restored, but %w", incomplete)
	}
	return errors.Join(checkNodesStore(ctx, r.Founder.Dir, r.Store), incomplete)
}

// printChanges prints what a restore keeps and loses.
func printChanges(e *cli.Env, saved *backup.Contents) {
	for _, paragraph := range saved.DescribeChanges() {
		e.Progress(paragraph)
	}
	for _, warning := range saved.Changes.Warnings {
		e.SayWarning(warning)
	}
}

// printAdminKey creates an admin key for a restored cluster that has no valid one.
func printAdminKey(ctx context.Context, e *cli.Env, dataDir string) error {
	key, err := createAdminKey(ctx, dataDir, "restore")
	if err != nil {
		return fmt.Errorf("the cluster is restored, but has no valid admin key: %w; run `ecsctl cluster admin-key`", err)
	}
	return e.Done(fmt.Sprintf("\nNo admin key of the backup is valid. This is a new one, which is not shown again:\n\n"+
		"    export ECS_KEY=%s ECS_SECRET=%s", key.ID, key.Secret))
}

// lookUpLayers returns an error unless the store has all layers of a backup. It does not read them.
func lookUpLayers(ctx context.Context, source *sourceFlags, found backup.Found, saved *backup.Contents) error {
	if !saved.NeedsStore() {
		return nil
	}
	_, layers, err := source.checkLayers(ctx, found, saved, false)
	if err != nil {
		return fmt.Errorf("the layers of the backup could not be looked up: %w. This command and `ecsctl cluster backup test` take "+
			"--object-store-credentials if the store needs them, and --object-store if it has moved", err)
	}
	if len(layers.Broken) > 0 {
		return fmt.Errorf("%s\nIf you have a copy of the store, copy the missing objects back from it", layers.DescribeBroken())
	}
	return nil
}

// checkNodesStore returns an error if the restored control node cannot use its store, or if that is not the
// wanted one, which may be empty. The node has neither the rights nor the variables of the operator.
func checkNodesStore(ctx context.Context, dataDir, wanted string) error {
	client, err := admin.NewClient(dataDir).API()
	if err != nil {
		return err
	}
	defer client.Close()
	store, err := client.ObjectStore(ctx)
	if err == nil && store.URL != "" {
		store, err = client.CheckObjectStore(ctx)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the cluster is restored, but its object store could not be checked: %w", err)
	case wanted != "" && store.URL != wanted:
		return fmt.Errorf("the cluster is restored, but uses the object store %q: run ecsctl cluster set 'object_store=%s'", store.URL, wanted)
	case store.Problem != "":
		return fmt.Errorf("the cluster is restored, but its control node cannot use the object store: %s. "+
			"For a bucket, set object_store_credentials in /etc/ecs/control.yaml and restart ecs-control. A directory and its files must belong to the user ecs. Then run `ecsctl doctor`", store.Problem)
	}
	return nil
}
