package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"ecs/cmd/ecsctl/cli"
)

// daemonUser is the system user of the control node, which the packages create.
const daemonUser = "ecs"

// becomeOwner creates the data directory if it is missing, and permanently switches this
// process to the directory's owner. So the daemon can read the new files, and root does
// not follow links that another user has created.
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
		return cli.Usagef("%s belongs to another user: run this command as root", dir)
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
	// With root's umask of 077 the daemon's user could not pass the directories above.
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
