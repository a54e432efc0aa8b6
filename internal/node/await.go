package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"ecs/internal/daemon/admin"
	"ecs/internal/pki/clusterfiles"
)

// AwaitJoin locks the data directory and serves the admin socket in it until ecsctl has
// written the node's files to the paths in about.Has, and the settings, which reload
// reads again, are valid with them. Errors are returned to the operator, and the wait
// continues.
func (t *Trust) AwaitJoin(ctx context.Context, dataDir string, about admin.About, reload func() error, log *slog.Logger) (err error) {
	data, err := takeDataDir(dataDir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, data.Close()) }()
	l, err := admin.Listen(dataDir)
	if err != nil {
		return err
	}
	if about.ID, err = data.owner(); err != nil {
		return errors.Join(err, l.Close())
	}
	about.State, about.Awaits, about.Has = "waiting for a certificate from ecsctl", about.Has, nil
	log.Info("no certificate yet: waiting for ecsctl join", "role", about.Role, "cert", about.Awaits.Files.Cert)
	started, err := admin.ServeAwaiting(ctx, l, about, func() error {
		if err := reload(); err != nil {
			return err
		}
		if t.node == nil {
			return fmt.Errorf("there is no certificate at %s: the setting has changed since this daemon started; restart it", t.Cert)
		}
		return nil
	})
	switch {
	case err != nil:
		return fmt.Errorf("wait for a certificate: %w", err)
	case !started:
		return ctx.Err()
	}
	return nil
}

// Files returns the absolute paths of this node's files, and their owner. sealKey and
// caKey are empty if it has none.
func (t *Trust) Files(sealKey, caKey string) (*admin.Awaited, error) {
	p := clusterfiles.Places{CA: t.CA, Cert: t.Cert, Key: t.Key, GossipKey: t.GossipKey, SealKey: sealKey, CAKey: caKey, Settings: t.ClusterFile()}
	for _, path := range []*string{&p.CA, &p.Cert, &p.Key, &p.GossipKey, &p.SealKey, &p.CAKey, &p.Settings} {
		if *path == "" {
			continue
		}
		var err error
		if *path, err = filepath.Abs(*path); err != nil {
			return nil, err
		}
	}
	return &admin.Awaited{Files: p, UID: os.Geteuid(), GID: os.Getegid()}, nil
}
