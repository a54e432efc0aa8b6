package egress

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"

	"ecs/internal/netguard"
)

// claim shows an agent's policy to the other agents of its cluster on this machine. They share one bridge, and
// would otherwise keep removing each other's rules if their settings differ.
//
// A claim is an abstract socket whose name has a hash of the policy, so it ends with its process. It is safe for
// concurrent use.
type claim struct {
	ofCluster, ofPolicy string // prefixes of the socket's name

	mu       sync.Mutex
	socket   net.Listener // nil: not held
	released bool
}

func newClaim(cluster string, p netguard.Policy) *claim {
	prefix := "@ecs-policy-" + networkName(cluster) + "-"
	sum := sha256.Sum256(fmt.Append(nil, p.Allow, p.Deny))
	return &claim{ofCluster: prefix, ofPolicy: fmt.Sprintf("%s%x-", prefix, sum[:8])}
}

// hold makes the claim, unless it is held already or was released.
func (c *claim) hold() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.socket != nil || c.released {
		return nil
	}
	if c.socket, err = net.Listen("unix", c.ofPolicy+rand.Text()); err != nil {
		return fmt.Errorf("show the network's settings to other agents: %w", err)
	}
	return nil
}

func (c *claim) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.released = true; c.socket != nil {
		_ = c.socket.Close() // it carries no data
	}
}

// othersDiffer reports whether a running agent of the cluster has another policy.
func (c *claim) othersDiffer() (bool, error) {
	data, err := os.ReadFile("/proc/thread-self/net/unix") // the main thread may be in a container's namespace
	if err != nil {
		return false, fmt.Errorf("look for other agents on this machine: %w", err)
	}
	sockets := string(data)
	return strings.Count(sockets, " "+c.ofCluster) > strings.Count(sockets, " "+c.ofPolicy), nil
}
