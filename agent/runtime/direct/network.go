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

// networkSettings is a snapshot of the machine's network settings. The zero value means that there is no network.
//
// Containers copy their configuration from an idle Docker container, the reference container, which is created for one
// snapshot. If the settings change, the agent creates a new reference container.
type networkSettings struct {
	name        string // name is the name of the engine's network, and also of its bridge.
	nameServers string // nameServers lists the name servers as lines of resolv.conf.
	resolver    string // resolver is the content of the machine's /etc/resolv.conf.
}

func networkSettingsOf(offer egress.Offer) networkSettings {
	return networkSettings{offer.Name, nameServerLines(offer.NameServers), docker.ResolverSettings()}
}

// whyUnsupported returns the reason why the agent cannot connect containers to this network without Docker, or "" if it
// can. If there is a reason, Docker has to start the containers that use the network.
func (n networkSettings) whyUnsupported() string {
	if n.name == "" {
		return ""
	}
	if n.nameServers == "" {
		return "only the engine can resolve names as this machine does, which has a name server on a loopback address, none with an IPv4 address, " +
			`or a systemd-resolved that uses DNS over TLS or chooses servers by domain; name other servers in "dns" of /etc/docker/daemon.json`
	}
	if err := egress.CheckSubnet(n.name); err != nil {
		return err.Error()
	}
	return ""
}

// networkSettingsFor returns the network settings for a new container. If s.Network asks for network access, it first
// checks the node's Docker network and its firewall rules. Pass a nil network if tasks on this node can't have network
// access.
//
// An oci.Unsupported error means that the agent must let Docker start the container.
func networkSettingsFor(ctx context.Context, network *egress.Network, s task.Shape) (networkSettings, error) {
	if s.Network != task.NetworkEgress {
		return networkSettings{}, nil
	}
	if network == nil {
		return networkSettings{}, oci.Unsupported("this node offers no network to tasks")
	}
	offer, err := network.Ensure(ctx)
	return networkSettingsOf(offer), err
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

// openBridge opens the network bridge for containers that are started without Docker. Those containers copy their
// resolv.conf and hosts files from ref, an idle Docker container that serves as their template. So openBridge also
// adapts the two files in ref.Files:
//
//   - resolv.conf gets the real name servers, because the containers can't use Docker's built-in one.
//   - The hosts file loses the line with the template's IP address, because each container gets its own.
//
// If the bridge is full, the error is egress.ErrFull. All other errors are permanent, and are returned as an
// oci.Unsupported.
func openBridge(ref *oci.Reference, network networkSettings) (*egress.Bridge, error) {
	bridge, err := egress.OpenBridge(network.name)
	if errors.Is(err, egress.ErrFull) {
		return nil, err
	}
	if err != nil {
		return nil, oci.Unsupported(err.Error())
	}
	ref.Files[oci.ResolvConf] = network.nameServers +
		withoutLines(ref.Files[oci.ResolvConf], func(words []string) bool {
			return words[0] == "nameserver" || strings.HasPrefix(words[0], "#")
		})
	ref.Files[oci.Hosts] = withoutLines(ref.Files[oci.Hosts], func(words []string) bool {
		return words[len(words)-1] == container.Hostname
	})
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
