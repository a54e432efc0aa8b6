package direct

import (
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/egress"
	"ecs/agent/runtime/fence"
)

const (
	// filesEach is how many descriptors the agent needs for a container that has output and accepts commands.
	filesEach = 8
	// spareEntries of the fence are for containers that wait for their removal, and sparePorts of the bridge for reference containers.
	spareEntries, sparePorts = 256, 7
	// leastContainers keeps a tiny subnet from limiting a node whose tasks hardly use it.
	leastContainers = 100
)

// maxContainers returns runtime.Engine.MaxContainers. network is empty if tasks can't have one.
func maxContainers(network string) int {
	most := fence.MaxEntries - spareEntries
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) == nil {
		most = int(min(uint64(most), files.Cur/filesEach))
	}
	if network != "" {
		most = min(most, egress.Room(network)-sparePorts)
	}
	return max(most, leastContainers)
}

// crowding returns why the node should take no tasks, if reference containers have taken ports of the bridge that placement counts as
// free, and few are left. Each local image has a reference container of its own. The margin is for the starts until the next check.
func (ts *references) crowding(ports int) string {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	var inUse, copies int
	for _, t := range ts.all {
		if t.attached.network != "" && t.users > 0 {
			inUse, copies = inUse+1, copies+t.users
		}
	}
	if inUse <= sparePorts || inUse+copies < ports-ports/16 {
		return ""
	}
	return "its bridge is nearly full, because each local image whose tasks have a network needs an additional port"
}
