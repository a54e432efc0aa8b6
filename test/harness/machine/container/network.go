package container

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"os/exec"
	"strings"
)

// Network is one of its own, where machines keep their addresses when they restart.
type Network struct {
	name   string
	prefix string // of its addresses, with the last dot
}

// NewNetwork makes a network with 254 addresses. Machines in an internal one reach only each
// other and the host.
func NewNetwork(ctx context.Context, internal bool) (*Network, error) {
	const tries = 20
	var last error
	for range tries {
		own := make([]byte, 5)
		rand.Read(own) // never fails, see its documentation
		n := &Network{name: "machines-" + hex.EncodeToString(own), prefix: fmt.Sprintf("10.%d.%d.", own[0], own[1])}
		_, err := Docker(ctx, "network", "create", "--label", "ecs.cluster="+hex.EncodeToString(own), "--subnet", n.prefix+"0/24",
			"--gateway", n.Address(1), fmt.Sprintf("--internal=%t", internal), "--opt", "com.docker.network.bridge.name="+n.bridge(), n.name)
		if err == nil {
			return n, nil
		}
		if last = err; !strings.Contains(err.Error(), "overlaps") {
			break
		}
	}
	return nil, last
}

// Address gives one of the network's addresses, 1 to 254. The first is the host's.
func (n *Network) Address(number int) string { return fmt.Sprint(n.prefix, number) }

// bridge is the network's interface on the host. Its name may have 15 characters.
func (n *Network) bridge() string { return "m-" + n.name[len(n.name)-10:] }

// GiveHost gives the host one more of the network's addresses, until the network is removed.
func (n *Network) GiveHost(ctx context.Context, address string) error {
	out, err := exec.CommandContext(ctx, "ip", "address", "replace", address+"/32", "dev", n.bridge()).CombinedOutput()
	if err != nil {
		return fmt.Errorf("give the host the address %s: %w: %s", address, err, out)
	}
	return nil
}

// Remove removes the network, which must have no machines any more.
func (n *Network) Remove(ctx context.Context) error {
	_, err := Docker(ctx, "network", "rm", n.name)
	return err
}
