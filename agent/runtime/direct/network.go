package direct

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"time"

	"ecs/agent/runtime/container"
	"ecs/agent/runtime/direct/oci"
	"ecs/agent/runtime/egress"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// portLinger is how long the port of a removed container may stay. Its last packets leave meanwhile, and the
// kernel removes most ports by itself, many at once.
const portLinger = 2 * time.Second

// attachment is the part of the machine's network settings that a template is made for. It is zero for a
// template without network. When the settings change, new containers get another template.
type attachment struct {
	network     string // the name of the engine's network and of its bridge
	nameServers string // as lines of resolv.conf
}

// attachmentFor checks the network and its firewall rules, if the shape needs them. network is nil if
// tasks can't have one. The error is an oci.Unsupported if only the engine can connect the container.
func attachmentFor(ctx context.Context, network *egress.Network, s task.Shape) (attachment, error) {
	if s.Network != task.NetworkEgress {
		return attachment{}, nil
	}
	if network == nil {
		return attachment{}, oci.Unsupported("this node offers no network to tasks")
	}
	offer, err := network.Ensure(ctx)
	return attachment{offer.Name, nameServerLines(offer.NameServers)}, err
}

// nameServerLines returns the lines of resolv.conf with which programs ask the servers themselves, or "" if they
// can't. Only the engine's own name server can pass queries on to the machine's loopback addresses.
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

// connector connects the copies of one template to its network.
type connector struct {
	bridge *egress.Bridge
	hosts  string // the template's /etc/hosts without the line that has its address
	life   *container.Lifetime
	log    *slog.Logger
}

// newConnector also changes the template's resolv.conf, because its copies lack the engine's name server.
// The error is an oci.Unsupported.
func newConnector(t *oci.Template, to attachment, life *container.Lifetime, log *slog.Logger) (*connector, error) {
	bridge, err := egress.OpenBridge(to.network)
	if err != nil {
		return nil, oci.Unsupported(err.Error())
	}
	t.Files[oci.ResolvConf] = to.nameServers + withoutLines(t.Files[oci.ResolvConf], func(words []string) bool {
		return words[0] == "nameserver" || strings.HasPrefix(words[0], "#")
	})
	hosts := withoutLines(t.Files[oci.Hosts], func(words []string) bool { return words[len(words)-1] == container.Hostname })
	t.Files[oci.Hosts] = "" // connect writes it
	return &connector{bridge: bridge, hosts: hosts, life: life, log: log}, nil
}

// withoutLines removes empty lines, and those for whose words drop returns true.
func withoutLines(text string, drop func(words []string) bool) string {
	var kept strings.Builder
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 && !drop(words) {
			kept.WriteString(strings.TrimSuffix(line, "\n") + "\n")
		}
	}
	return kept.String()
}

// connect connects a container that has started, and whose init waits for its program.
func (n *connector) connect(c *oci.Container) (egress.Port, error) {
	port, err := n.bridge.Connect(c.PID())
	if err == nil {
		err = c.WriteFile(oci.Hosts, fmt.Sprintf("%s%s\t%s\n", n.hosts, port.Address, container.Hostname))
	}
	return port, err
}

// disconnect removes the port of a removed container after portLinger, or when the agent ends.
func (n *connector) disconnect(port egress.Port) {
	n.life.Go(func() {
		_ = wait.Sleep(n.life, portLinger)
		if err := port.Remove(); err != nil {
			n.log.Warn("a container's link stays until its connections have timed out", "err", err)
		}
	})
}
