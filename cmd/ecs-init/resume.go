package main

import (
	"slices"
	"syscall"

	"ecs/agent/runtime/container/initwire"
)

// nobody is the id of the user and the group that by convention own no files.
const nobody = 65534

// resume starts an idle task from its saved files. It needs neither the task's user nor its working directory. If the
// task has broken those, only the commands that need them fail, as they did before the save.
func resume(o *initwire.StartRequest, known preparation, up *stageConn) error {
	for _, path := range append(slices.Clone(initwire.AccountFiles), initwire.Tmp) {
		moveBack(path)
	}
	if len(o.Bundles) == 0 {
		return startIdle(up)
	}
	accounts := openAccounts("/etc/passwd", "/etc/group")
	accounts.reserved = known.accounts.reserved
	who, err := accounts.find(o.User, o.Groups)
	if err != nil {
		who = identity{uid: nobody, gid: nobody}
	}
	if err := who.joinGroups(); err != nil {
		return err
	}
	if err := who.become(o.Caps, o.AllowSetuid); err != nil {
		return err
	}
	if err := writeBundles(o.Bundles); err != nil {
		return err
	}
	return startIdle(up)
}

// moveBack returns a file from initwire.Aside to its path, where the agent may have put an empty file or directory.
// Errors are ignored, because a sandbox with a misplaced file is of more use than none.
func moveBack(path string) {
	aside := initwire.Aside(path)
	if syscall.Lstat(aside, new(syscall.Stat_t)) != nil {
		return
	}
	if syscall.Unlink(path) != nil {
		_ = syscall.Rmdir(path)
	}
	_ = syscall.Rename(aside, path)
}
