package container

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// helperNice gives a thread the weight of about 87 ordinary ones. It counts only inside the container's cgroup,
// so other tasks lose nothing.
const helperNice = -20

// favourHelper raises the priority of the helper's process, which cannot do that itself.
// Otherwise a few hundred busy processes would leave it no time to answer. Commands do not inherit the priority.
func favourHelper(pid int) error {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		if id, _ := strconv.Atoi(thread.Name()); id > 0 {
			err = errors.Join(err, unix.Setpriority(unix.PRIO_PROCESS, id, helperNice))
		}
	}
	return err
}
