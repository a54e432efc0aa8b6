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
	// reservedFenceEntries is how many of the fence's entries are set aside for ended containers that await removal.
	// The fence needs one entry for each container, and has a limited number of entries.
	reservedFenceEntries = 256
	// reservedPorts is how many ports of the network bridge are set aside for reference containers, the idle Docker
	// containers whose configuration is copied for tasks.
	reservedPorts = 7
	// minContainers is the lowest limit that maxContainers returns. Without it, a tiny subnet would limit the node to a
	// few containers, even if most of its tasks need no network.
	minContainers = 100
)

// maxContainers returns how many containers the node can have at once, for runtime.Engine.MaxContainers. network is
// the name of the tasks' network, or empty if tasks can't have a network.
func maxContainers(network string) int {
	limit := fence.MaxEntries - reservedFenceEntries
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err == nil {
		limit = int(min(uint64(limit), files.Cur/filesPerContainer))
	}
	if network != "" {
		limit = min(limit, egress.Capacity(network)-reservedPorts)
	}
	return max(limit, minContainers)
}

// crowding returns a reason for the node to take no new tasks if its network bridge is nearly full because of too many
// reference containers. Otherwise it returns "". The parameter "ports" is the number of containers that the bridge can
// connect.
//
// A reference container is an idle Docker container whose configuration is copied for tasks. Each image stored in
// Docker needs its own, which takes a port of the bridge if the tasks have a network. The node's container limit sets
// aside only 7 ports (reservedPorts) for reference containers. If they take more, the scheduler could send tasks to a
// node whose bridge is full. This check prevents that.
func (rs *references) crowding(ports int) string {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	var referencePorts, taskPorts int
	for _, ref := range rs.all {
		if ref.network.name != "" && ref.users > 0 {
			referencePorts++
			taskPorts += ref.users
		}
	}
	// The bridge already counts as full when only 1/16 of its ports are free, because more containers may start before
	// the next check.
	margin := ports / 16
	if referencePorts <= reservedPorts || referencePorts+taskPorts < ports-margin {
		return ""
	}
	return "its bridge is nearly full, because each local image whose tasks have a network needs an additional port"
}
