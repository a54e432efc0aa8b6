package runtime

import "ecs/internal/task"

// HostFilter is implemented by the containers of a runtime whose Engine has Hosts. Its methods are called after
// Start has returned nil, or after Adopt.
type HostFilter interface {
	// SetHosts replaces the list of a container with task.NetworkHosts, unless its list has a higher version. When
	// it returns, the connections that the new list forbids are closed, and Adopt will use the new list instead of
	// that of its spec. After an error the list may hold only until the agent ends, so the call has to be repeated.
	SetHosts(version uint64, allowed []string) error
	// SetHeaders replaces the headers that are added to the requests of a container whose spec has an Authority. They hold for
	// the next request, and only until the agent ends. After Adopt, the requests that need them wait for this call for a while.
	SetHeaders(*task.Headers) error
	// Hosts returns the list that is in force, and its version.
	Hosts() (version uint64, allowed []string)
	// RefusedHosts returns the hosts that were refused or not reached, the most recent one last. It also works after the program's end.
	RefusedHosts() []task.RefusedHost
}
