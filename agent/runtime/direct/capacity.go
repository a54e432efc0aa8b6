package direct

import (
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/egress"
	"ecs/agent/runtime/fence"
)

const (
	// filesPerContainer is how many file descriptors the agent needs for one container. The number includes those for
	// the program's output and for running further commands in the container.
	filesPerContainer = 8
	// spareEntries is how many of the fence's entries are set aside for containers that have ended but have not been
	// removed yet. The fence needs one entry for each container, and has a limited number of entries.
	spareEntries = 256
	// sparePorts is how many ports of the network bridge are set aside for reference containers. A reference container
	// is an idle Docker container. The agent copies its configuration for the tasks' containers.
	sparePorts = 7
	// minContainers is the lowest limit that maxContainers returns. Without it, a tiny subnet would limit the node to a
	// few containers, even if most of its tasks need no network.
	minContainers = 100
)

// maxContainers returns how many containers the node can have at once, for runtime.Engine.MaxContainers. network is
// the name of the tasks' network, or empty if tasks can't have a network.
func maxContainers(network string) int {
	limit := fence.MaxEntries - spareEntries
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err == nil {
		limit = int(min(uint64(limit), files.Cur/filesPerContainer))
	}
	if network != "" {
		limit = min(limit, egress.Room(network)-sparePorts)
	}
	return max(limit, minContainers)
}

// crowding returns a reason why the node should take no new tasks, or "" if there is none. ports is the number of
// containers that the network bridge can connect.
//
// Reference containers, the idle templates for the tasks' containers, take bridge ports too. The scheduler assumes that
// they take at most sparePorts. But they can take more, because each image that is stored in Docker needs its own
// reference container. The scheduler would then send tasks although the bridge is full. To prevent that, crowding
// returns a reason once the bridge is nearly full.
func (rs *references) crowding(ports int) string {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	var inUse, copies int
	for _, ref := range rs.all {
		if ref.attached.network != "" && ref.users > 0 {
			inUse++
			copies += ref.users
		}
	}
	// The margin leaves some of the bridge's ports free for containers that start before crowding is called again.
	margin := ports / 16
	if inUse <= sparePorts || inUse+copies < ports-margin {
		return ""
	}
	return "its bridge is nearly full, because each local image whose tasks have a network needs an additional port"
}
