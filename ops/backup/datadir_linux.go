package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/daemon"
	"ecs/internal/node"
	"ecs/ops/usage"
)

// RaftAddress checks the given address, or returns the daemon's default if it is empty.
func RaftAddress(given string) (string, error) {
	if given == "" {
		return daemon.Advertise(":"+RaftPort, "")
	}
	if err := daemon.CheckAddr("raft-addr", given); err != nil {
		return "", usage.Errorf("%w", err)
	}
	return given, nil
}

func restoreLog(dataDir string, self Identity, raftAddr string, record io.Reader, term uint64, log *slog.Logger) ([]string, error) {
	return rebuild(dataDir, self.id, func(data *node.DataDir) (*replica.Recovery, error) {
		if self.renewed != nil {
			if err := os.WriteFile(data.RenewedCert(), self.renewed, 0o600); err != nil {
				return nil, err
			}
		}
		return replica.Restore(data.Path("raft"), self.id, raftAddr, record, term, log)
	})
}

func readLog(dataDir string, log *slog.Logger) (*state.Store, error) {
	return replica.Read(filepath.Join(dataDir, "raft"), log)
}

func recoverLog(dataDir, id string, other *state.Snapshot, log *slog.Logger) ([]string, error) {
	return rebuild(dataDir, id, func(data *node.DataDir) (*replica.Recovery, error) {
		return replica.Recover(data.Path("raft"), id, log, other)
	})
}

// rebuild calls do while it holds the lock of the data directory. Its report tells the operator
// what was done, and what remains to be done.
func rebuild(dataDir, id string, do func(*node.DataDir) (*replica.Recovery, error)) (report []string, _ error) {
	data, err := node.OpenDataDir(dataDir, id)
	if err != nil {
		return nil, fmt.Errorf("can't lock the data directory; stop the daemon first: %w", err)
	}
	made, err := do(data)
	if err := errors.Join(err, data.Close()); err != nil {
		return nil, err
	}
	report = append(report, describeRecovery(made))
	for _, other := range made.Others {
		report = append(report, fmt.Sprintf("control node %s is no longer a member: remove the directory raft in its data directory before you start it again", other))
	}
	return report, nil
}

func describeRecovery(made *replica.Recovery) string {
	return fmt.Sprintf("created incarnation %d of cluster %s (recovery %s) with %d tasks, %d of which were running, and %d agents", made.Incarnation, made.Cluster, made.ID, made.Tasks, made.Live, made.Nodes)
}

func hasState(dataDir string) (bool, error) { return replica.HasState(filepath.Join(dataDir, "raft")) }

// restoreAwaiting is restoreLog for a daemon that waits for its certificate, and so holds the lock of the
// data directory without using the log. It returns the ID of the recovery.
func restoreAwaiting(dataDir, id, raftAddr string, record io.Reader, term uint64, say func(string)) (string, error) {
	if err := node.Reassign(dataDir, id); err != nil {
		return "", err
	}
	made, err := replica.Restore(filepath.Join(dataDir, "raft"), id, raftAddr, record, term, slog.New(slog.DiscardHandler))
	if err != nil {
		return "", err
	}
	say(describeRecovery(made))
	return made.ID, nil
}

// asOwner is like becomeOwner for a directory that exists, but switches the process only while do runs.
func asOwner(dir string, do func() error) error {
	var owner syscall.Stat_t
	if err := syscall.Stat(dir, &owner); err != nil {
		return fmt.Errorf("find the owner of %s: %w", dir, err)
	}
	if os.Geteuid() != 0 || owner.Uid == 0 {
		return do()
	}
	gid := os.Getegid()
	groups, err := syscall.Getgroups()
	if err != nil {
		return err
	}
	if err = errors.Join(syscall.Setgroups(nil), syscall.Setegid(int(owner.Gid)), syscall.Seteuid(int(owner.Uid))); err == nil {
		err = do()
	}
	return errors.Join(err, syscall.Seteuid(0), syscall.Setegid(gid), syscall.Setgroups(groups))
}

// daemonUser is the system user of the control node, which the packages create.
const daemonUser = "ecs"

// becomeOwner creates the data directory if it is missing, and permanently switches this
// process to the directory's owner. That way the daemon can read the new files, and root never
// follows a link that another user has planted there.
func becomeOwner(dir string) error {
	info, err := os.Stat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		if err := makeDataDir(dir); err != nil {
			return fmt.Errorf("create the data directory: %w", err)
		}
		info, err = os.Stat(dir)
	}
	if err != nil {
		return err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok || int(owner.Uid) == os.Geteuid() {
		return nil
	}
	if os.Geteuid() != 0 {
		return usage.Errorf("%s belongs to another user: run this command as root", dir)
	}
	uid, gid := int(owner.Uid), int(owner.Gid)
	if err := errors.Join(syscall.Setgroups([]int{gid}), syscall.Setgid(gid), syscall.Setuid(uid)); err != nil {
		return fmt.Errorf("switch to user %d, the owner of %s: %w", uid, dir, err)
	}
	return nil
}

// makeDataDir creates the daemon's data directory. It belongs to the packages' user, if
// there is one, else to the current user.
func makeDataDir(dir string) error {
	// If root has a umask of 077, the daemon's user could not enter the parent directories.
	defer syscall.Umask(syscall.Umask(0o022))
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	found, err := user.Lookup(daemonUser)
	if err != nil || os.Geteuid() != 0 {
		return nil
	}
	uid, err := strconv.Atoi(found.Uid)
	gid, err2 := strconv.Atoi(found.Gid)
	return errors.Join(err, err2, os.Chown(dir, uid, gid))
}
