package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/backupfile"
	"ecs/ops/backup"
)

const usualSealKey = "/etc/ecs/seal.key"

// rebuilder has the steps that a recovery and the restore of a snapshot share.
type rebuilder struct {
	e       *cli.Env
	source  *sourceFlags
	sealKey string // a path
	yes     bool
	// withoutBackups accepts that the revocations in the cluster's backups are not read.
	withoutBackups bool
}

func defineWithoutBackups(c *cobra.Command, accepted *bool) {
	c.Flags().BoolVar(accepted, "allow-revoked-keys", false, "continue without reading the backups in the object "+
		"store, and accept that keys which only those know to be revoked work again")
}

func defineSealKey(c *cobra.Command, path *string) {
	c.Flags().StringVar(path, "seal-key", "", "`FILE` with the cluster's seal key, which tells its backups from forged ones "+
		"if no backup is restored (default "+usualSealKey+")")
}

// run merges the revocations of the backups into saved, asks for confirmation, calls write, and prints its report.
func (r rebuilder) run(ctx context.Context, saved *backup.Contents, warning string, write func() ([]string, error)) error {
	err := r.keepRevocations(ctx, saved)
	printChanges(r.e, saved)
	if err != nil {
		return err
	}
	if err := confirm(r.e, warning, r.yes); err != nil {
		return err
	}
	report, err := write()
	if err != nil {
		return err
	}
	for _, line := range report {
		r.e.Progress(line)
	}
	if saved.LacksAdminKey(time.Now()) {
		r.e.Progress("no admin key is valid: run `ecsctl cluster admin-key` when the control node has started")
	}
	return cmp.Or(r.e.Done("start the control node now; then others can join"), saved.Changes.CheckComplete())
}

func (r rebuilder) keepRevocations(ctx context.Context, saved *backup.Contents) error {
	source := r.source
	switch {
	case *source == sourceFlags{} && r.sealKey == "":
		if saved.MayHaveBackupsInStore() && !r.withoutBackups {
			return cli.Usagef("nothing was changed, because the cluster makes backups in its object store, which may " +
				"have later revocations: to keep those, add --key FILE --object-store URL; " +
				"if you cannot read the backups, add --allow-revoked-keys to accept that revoked keys may work again")
		}
		return nil
	case r.withoutBackups:
		return cli.Usagef("--allow-revoked-keys is only needed without --key, --object-store and --seal-key")
	case source.key == "" || source.store == "" || source.Choice != backup.Choice{}:
		return cli.Usagef("to keep the revocations of the backups, give both --key and --object-store, and choose no backup")
	}
	if err := source.readKey(); err != nil {
		return err
	}
	if _, err := backupfile.PublicKeys(source.private); err != nil {
		return cli.Usagef("%s: %w", source.key, err)
	}
	path := cmp.Or(r.sealKey, usualSealKey)
	sealKey, err := os.ReadFile(path)
	if err == nil {
		err = saved.UseSealKey(sealKey)
	}
	if err != nil {
		return cli.Usagef("read the seal key %s: %w; name the cluster's file with --seal-key", path, err)
	}
	if err := source.keepRevocations(ctx, source.store, saved); err != nil {
		return fmt.Errorf("nothing was changed, because %w", err)
	}
	return nil
}

func warningsTo(e *cli.Env) *slog.Logger {
	return slog.New(slog.NewTextHandler(e.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
}
