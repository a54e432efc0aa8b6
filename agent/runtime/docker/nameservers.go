package docker

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
)

const (
	resolvConf = "/etc/resolv.conf"
	// resolvedConf lists the servers that systemd-resolved uses. It listens at
	// resolvedStub itself.
	resolvedConf = "/run/systemd/resolve/resolv.conf"
	resolvedStub = "127.0.0.53"
	// engineConf and enginePIDs are the default paths of an engine's settings and process
	// id.
	engineConf = "/etc/docker/daemon.json"
	enginePIDs = "/var/run/docker.pid"
)

// NameServers returns the servers that tasks' queries are sent to. On a network like ours
// a container asks the engine's resolver, which forwards queries from the container's
// network namespace, so they pass our firewall rules (libnetwork, Resolver.dialExtDNS). It
// forwards them from the machine's own namespace if the server has a loopback address, and
// since Engine 28 also if the server is one of the machine's resolv.conf.
//
// The stub of systemd-resolved is replaced by the servers behind it. It stays in the list,
// as the last one, if it does more than forward queries to them.
func (e *Engine) NameServers(ctx context.Context) ([]netip.Addr, error) {
	pid, err := e.pid(ctx)
	if err != nil {
		return nil, err
	}
	if servers := engineServers(pid); len(servers) > 0 {
		return servers, nil // they replace the machine's
	}
	text, _ := os.ReadFile(resolvConf) // without the file the engine uses public servers, which no rule blocks
	servers := parseResolvConf(string(text))
	if len(servers) == 1 && servers[0].String() == resolvedStub {
		if text, err := os.ReadFile(resolvedConf); err == nil {
			servers = parseResolvConf(string(text)) // as libnetwork, resolvconf.Path
			if resolvedDoesMore("/") {
				servers = append(servers, netip.MustParseAddr(resolvedStub))
			}
		}
	}
	return servers, nil
}

// ResolverSettings returns the machine's resolv.conf, from which the engine takes the search domains and
// options of a new container.
func ResolverSettings() string {
	text, _ := os.ReadFile(resolvConf) // it need not exist
	return string(text)
}

func parseResolvConf(text string) []netip.Addr {
	var found []string
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) >= 2 && words[0] == "nameserver" {
			found = append(found, words[1])
		}
	}
	return addresses(found)
}

// addresses skips texts that are no IP addresses.
func addresses(texts []string) []netip.Addr {
	var found []netip.Addr
	for _, text := range texts {
		if a, err := netip.ParseAddr(text); err == nil {
			found = append(found, a.Unmap())
		}
	}
	return found
}

// engineServers returns the name servers in the engine's settings: --dns on its command
// line, or else "dns" in its file. The API does not report them. pid is the process at
// the engine's socket, which is systemd if that opened the socket.
func engineServers(pid int) []netip.Addr {
	args := engineArgs(pid)
	if args == nil {
		if text, err := os.ReadFile(enginePIDs); err == nil {
			if _, err := fmt.Sscan(string(text), &pid); err == nil {
				args = engineArgs(pid)
			}
		}
	}
	if dns := flagValues(args, "dns"); len(dns) > 0 {
		return addresses(dns)
	}
	path := engineConf
	if named := flagValues(args, "config-file"); len(named) > 0 {
		path = named[len(named)-1]
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil // it need not exist
	}
	var settings struct{ DNS []string }
	if json.Unmarshal(text, &settings) != nil {
		return nil // no engine starts with an invalid file, so this is another engine's
	}
	return addresses(settings.DNS)
}

// engineArgs returns the command line of a process if it is dockerd, or nil.
func engineArgs(pid int) []string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	if err != nil {
		return nil
	}
	args := strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
	if filepath.Base(args[0]) != "dockerd" {
		return nil
	}
	return args
}

// flagValues returns the values of a flag, given as --name=value or --name value.
func flagValues(args []string, name string) []string {
	var found []string
	for i, arg := range args {
		if value, ok := strings.CutPrefix(arg, "--"+name+"="); ok {
			found = append(found, value)
		} else if arg == "--"+name && i+1 < len(args) {
			found = append(found, args[i+1])
		}
	}
	return found
}
