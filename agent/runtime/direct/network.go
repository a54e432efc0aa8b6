package direct

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/direct/oci"
	"ecs/agent/runtime/docker"
	"ecs/agent/runtime/egress"
	"ecs/internal/task"
)

// attachment is a snapshot of the machine's network settings. It is taken when the agent makes a reference container,
// the Docker container whose configuration later containers copy. If the settings change, the agent makes a new
// reference container. The zero value means that there is no network.
type attachment struct {
	network     string // network is the name of the engine's network, and also of its bridge.
	nameServers string // nameServers lists the name servers as lines of resolv.conf.
	resolver    string // resolver is the content of the machine's /etc/resolv.conf.
}

func attachmentOf(offer egress.Offer) attachment {
	return attachment{offer.Name, nameServerLines(offer.NameServers), docker.ResolverSettings()}
}

// obstacle returns the reason why the agent can't connect containers to this network without Docker, or "" if it can.
// If there is an obstacle, Docker has to start the containers.
func (a attachment) obstacle() string {
	if a.network == "" {
		return ""
	}
	if a.nameServers == "" {
		return "only the engine can resolve names as this machine does, which has a name server on a loopback address, none with an IPv4 address, " +
			`or a systemd-resolved that uses DNS over TLS or chooses servers by domain; name other servers in "dns" of /etc/docker/daemon.json`
	}
	if err := egress.CheckSubnet(a.network); err != nil {
		return err.Error()
	}
	return ""
}

// attachmentFor returns the network settings for a container of shape s. If the container needs a network,
// attachmentFor first checks the network and its firewall rules. network is nil if this node offers no network to
// tasks. An oci.Unsupported error means that the agent can't start the container itself, and must leave that to Docker.
func attachmentFor(ctx context.Context, network *egress.Network, s task.Shape) (attachment, error) {
	if s.Network != task.NetworkEgress {
		return attachment{}, nil
	}
	if network == nil {
		return attachment{}, oci.Unsupported("this node offers no network to tasks")
	}
	offer, err := network.Ensure(ctx)
	return attachmentOf(offer), err
}

// nameServerLines returns the lines of resolv.conf that make a container query the given servers directly. It returns
// "" if one of the servers has a loopback address. A container can reach such a server only through the engine's
// built-in name server.
func nameServerLines(servers []netip.Addr) (lines string) {
	for _, server := range servers {
		if server.IsLoopback() {
			return ""
		}
		if server.Is4() {
			lines += fmt.Sprintf("nameserver %s\n", server)
		}
	}
	return lines
}

// openBridge opens the network bridge for the containers that will copy their configuration from t, a Docker container
// that serves as their template. It also edits resolv.conf and the hosts file in t.Files, because those containers
// can't use Docker's name server, and each gets its own IP address.
//
// If the bridge is full, the error is egress.ErrFull. All other errors are permanent, and are returned as an
// oci.Unsupported.
func openBridge(t *oci.Reference, to attachment) (*egress.Bridge, error) {
	bridge, err := egress.OpenBridge(to.network)
	if errors.Is(err, egress.ErrFull) {
		return nil, err
	}
	if err != nil {
		return nil, oci.Unsupported(err.Error())
	}
	t.Files[oci.ResolvConf] = to.nameServers + withoutLines(t.Files[oci.ResolvConf], func(words []string) bool {
		return words[0] == "nameserver" || strings.HasPrefix(words[0], "#")
	})
	t.Files[oci.Hosts] = withoutLines(t.Files[oci.Hosts], func(words []string) bool { return words[len(words)-1] == container.Hostname })
	return bridge, nil
}

// withoutLines returns text without its empty lines and without the lines for which drop returns true.
func withoutLines(text string, drop func(words []string) bool) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 && !drop(words) {
			kept.WriteString(strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	return kept.String()
}

// connect attaches a container to the network bridge. Call it after the container's PID 1 (ecs-init) has started, but
// before the task's program does, so that the program has a network from its start.
func connect(c *oci.Container, to *egress.Bridge) (egress.Port, error) {
	port, err := to.Connect(c.PID())
	if err == nil {
		err = c.AppendTo(oci.Hosts, fmt.Sprintf("%s\t%s\n", port.Address, container.Hostname))
	}
	return port, err
}
