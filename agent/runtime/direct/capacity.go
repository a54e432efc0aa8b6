package direct

import (
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/egress"
	"ecs/agent/runtime/fence"
)

const (
	// filesPerContainer is how many file descriptors the agent needs for a container that has output and accepts
	// commands.
	filesPerContainer = 8
	// spareEntries is subtracted from the number of containers that the fence (the process that enforces leases) can
	// watch. It leaves room for containers that wait for their removal.
	spareEntries = 256
	// sparePorts is how many ports of the network bridge are set aside for reference containers, which run no task.
	sparePorts = 7
	// minContainers is the smallest result of maxContainers. It keeps a tiny subnet from limiting a node whose tasks
	// rarely use the network.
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
// Each local image has a reference container of its own, which takes a bridge port if it has a network. The scheduler
// assumes that reference containers take at most sparePorts ports. If they take more, the scheduler would still send
// tasks when the bridge is full. In that case crowding returns a reason once the bridge is nearly full.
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
	// The margin leaves ports for the containers that start before the next check.
	margin := ports / 16
	if inUse <= sparePorts || inUse+copies < ports-margin {
		return ""
	}
	return "its bridge is nearly full, because each local image whose tasks have a network needs an additional port"
}
