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
	// spareEntries is how many entries of the fence are set aside for containers that wait for their removal.
	spareEntries = 256
	// sparePorts is how many ports of the bridge are set aside for reference containers.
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

// crowding returns why the node should take no new tasks, or "". ports is the capacity of the bridge.
//
// Each local image has a reference container of its own, and each reference container with a network takes a port.
// Placement allows for only sparePorts of them. If there are more, the bridge can fill up while placement still counts
// ports as free. So crowding returns a reason when such a bridge is nearly full.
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
