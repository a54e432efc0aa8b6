package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/daemon/admin"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
)

const (
	// upWithin is how long a daemon may take to start with its certificate.
	upWithin = 30 * time.Second
	lookUp   = 100 * time.Millisecond
	// joinWithin is how long to wait until a daemon is a member. It continues to try
	// afterwards.
	joinWithin = 2 * time.Minute
)

// join has a daemon join a cluster, whatever steps it has already done. Without addresses
// the daemon uses those from its settings or from the admission.
func join(ctx context.Context, e *cli.Env, daemon DaemonHere, token string, addrs []string) error {
	if daemon.State.Awaits == nil {
		if err := ofTokensCluster(e, daemon.State, token); err != nil {
			return err
		}
	}
	return JoinWith(ctx, e, daemon, addrs, func() (Credential, error) {
		parsed, err := JoinToken(e, token)
		if err != nil {
			err = fmt.Errorf("the daemon has no certificate yet: %w", err)
		}
		return Credential{Token: parsed}, err
	})
}

// JoinWith is join with any credential, which is asked for only if it is needed.
func JoinWith(ctx context.Context, e *cli.Env, daemon DaemonHere, addrs []string, with func() (Credential, error)) error {
	about := daemon.State
	if about.Awaits != nil {
		found, err := letIn(ctx, e, daemon, with)
		if err != nil {
			return err
		}
		if len(addrs) == 0 {
			addrs = found
		}
	}
	switch {
	case about.Member && len(addrs) == 0:
		return e.Done(fmt.Sprintf("this machine's %s %s is already a member of the cluster %s", DaemonOf[about.Role], about.Name, about.Cluster))
	case about.Has == nil && about.Awaits == nil && len(addrs) == 0: // the daemon has an older version
		return cli.Usagef("the gossip address of a control node is required: ecsctl join ADDR...")
	}
	ctx, cancel := context.WithTimeout(ctx, joinWithin)
	defer cancel()
	err := daemon.Join(ctx, addrs, e.Progress)
	switch {
	case err == nil:
		return e.Done("joined")
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("the node has not joined within %s. It continues to try, and its log has the reason. Run the same command again to check: %w", joinWithin, err)
	}
	return fmt.Errorf("join: %w%s", err, repeat)
}

// ofTokensCluster returns an error if the token is for another cluster than the daemon's
// certificate. A token for the same cluster is no longer needed.
func ofTokensCluster(e *cli.Env, about admin.About, given string) error {
	if about.Has == nil || e.Vars.Pick(given, "ECS_JOIN_TOKEN", "") == "" {
		return nil
	}
	token, err := JoinToken(e, given)
	if err != nil {
		return err
	}
	authority, err := os.ReadFile(about.Has.Files.CA)
	if err != nil {
		return fmt.Errorf("read the cluster from the daemon's certificate: %w", err)
	}
	if pin, err := pki.Pin(authority); err != nil || pin != token.Pin {
		return errors.Join(err, cli.Usagef("this machine's %s has a certificate of the cluster %s, and the join token is for another one. "+
			"To join the other cluster: run ecsctl leave, move away %s and the other files in its directory, empty the data directory, start the daemon, and run this command again",
			DaemonOf[about.Role], about.Cluster, about.Has.Files.Cert))
	}
	return nil
}

// letIn gets a certificate for a daemon that waits for one and has the daemon continue.
// It returns the addresses to join through; none: the daemon has them already.
func letIn(ctx context.Context, e *cli.Env, daemon DaemonHere, with func() (Credential, error)) (addrs []string, err error) {
	about := daemon.State
	if err := mayWrite(daemon.Client, about.Awaits); err != nil {
		return nil, err
	}
	_, err = os.Lstat(about.Awaits.Files.Cert)
	switch {
	case err == nil:
		e.Progress("the node already has a certificate")
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	default:
		shown, err := with()
		if err != nil {
			return nil, err
		}
		e.Progress("asking " + strings.Join(e.Target.Endpoints(), ", ") + " for a certificate with the role " + about.Role)
		got, err := Admit(ctx, e, NewNode{Role: about.Role, Files: about.Awaits.Files, data: about.ID,
			ready: func() error { return handTo(about.Awaits) }}, shown)
		if err != nil {
			return nil, err
		}
		addrs = got.Join
		e.Progress(fmt.Sprintf("the node is %s %s of cluster %s; its daemon is starting", about.Role, got.Node, got.Cluster))
	}
	if err := handTo(about.Awaits); err != nil {
		return nil, err
	}
	if err := daemon.Start(ctx); err != nil {
		return nil, fmt.Errorf("have the daemon start with its certificate: %w%s%s", err, anew(about.Awaits.Files), repeat)
	}
	return addrs, untilUp(ctx, e, daemon)
}

// anew describes how to get all files again if one is missing although the certificate
// exists. It is empty if none is missing.
func anew(files clusterfiles.Places) string {
	for _, path := range files.All() {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) && path != files.Settings {
			return fmt.Sprintf("\n%s is missing. To get it again with a join token, move %s away", path, files.Cert)
		}
	}
	return ""
}

// FilesDir is the only directory where root writes files for a daemon of another user. It
// belongs to root, so no other user can redirect the files.
const FilesDir = "/etc/ecs"

// mayWrite returns an error if root would write files at places that a daemon of another
// user chose. The owner of the socket is the daemon's user, because it can't be changed
// by others. The names of settings files are refused as well: the agent on the same
// machine runs as root and reads its settings from there.
func mayWrite(daemon *admin.Client, w *admin.Awaited) error {
	owner, err := daemon.Owner()
	if err != nil {
		return err
	}
	if owner != w.UID {
		return fmt.Errorf("the daemon reports that it runs as user %d, but its socket belongs to user %d; no files were written for it", w.UID, owner)
	}
	if w.UID == os.Geteuid() {
		return nil
	}
	for _, path := range w.Files.All() {
		if path != "" && filepath.Dir(filepath.Clean(path)) != FilesDir {
			return fmt.Errorf("the daemon runs as user %d and its files are not in %s (%s), the only directory where root writes for it: "+
				"get the files with ecsctl ca request, and start the daemon with them", w.UID, FilesDir, path)
		}
	}
	if settings := w.Files.Settings; settings != "" && !strings.HasSuffix(settings, ".cluster.yaml") {
		return fmt.Errorf("the daemon runs as user %d and wants the cluster's settings in %s, whose name does not end in .cluster.yaml", w.UID, settings)
	}
	others := w.Files
	others.Settings = ""
	for _, path := range others.All() {
		if filepath.Ext(filepath.Clean(path)) == ".yaml" {
			return fmt.Errorf("the daemon runs as user %d and wants a key or a certificate in %s, which is the name of a settings file", w.UID, path)
		}
	}
	return nil
}

// handTo gives the secret files to the daemon's user, if that is another one. Everybody may
// read the other files. They stay root's, because the agent on the same machine runs as
// root and trusts them.
func handTo(w *admin.Awaited) error {
	if w.UID == os.Geteuid() {
		return nil
	}
	for _, path := range []string{w.Files.Key, w.Files.GossipKey, w.Files.SealKey, w.Files.CAKey} {
		if path == "" {
			continue // the node has no use for it
		}
		if err := os.Lchown(path, w.UID, w.GID); err != nil && !os.IsNotExist(err) {
			return fmt.Errorf("give the node's files to the daemon's user: %w", err)
		}
	}
	return nil
}

// untilUp waits until the daemon has started with its certificate.
func untilUp(ctx context.Context, e *cli.Env, daemon DaemonHere) error {
	up, cancel := context.WithTimeout(ctx, upWithin)
	defer cancel()
	tick := time.NewTicker(lookUp)
	defer tick.Stop()
	for {
		about, err := daemon.About(up)
		if err == nil && about.Awaits == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-up.Done():
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return fmt.Errorf("the daemon has its certificate but has not started within %s. Its log has the reason (journalctl -u ecs-%s). "+
				"Correct that, make sure that the daemon runs (systemctl restart ecs-%[2]s), and run the same command again", upWithin, daemon.State.Role)
		}
	}
}
