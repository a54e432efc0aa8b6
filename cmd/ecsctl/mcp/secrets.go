package mcp

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/hostlist"
	"ecs/proto/api"
)

// givenSecrets are the stored secrets of --secret. No tool takes the name of a secret, because the assistant could then read
// every secret of the team.
type givenSecrets struct {
	readable []string // as in api.TaskRequest.Secrets
	bound    []string // those with hosts, which the cluster refuses for a container without a network
	hosts    []string // of the bound secrets, as far as the user allows them
}

// giveSecrets looks up the values of --secret, so that the user learns of a mistake at once, and not through the assistant. The
// network must have been set.
func (p *policy) giveSecrets(ctx context.Context, client *api.Client, entries []string) error {
	if len(entries) == 0 {
		return nil
	}
	list, err := client.Secrets(ctx, "")
	if cli.IsUnknownRoute(err) {
		return errors.New("--secret: the cluster is too old for this flag, and has to be upgraded")
	} else if err != nil {
		return fmt.Errorf("--secret: list the secrets: %w", err)
	}
	for _, entry := range entries {
		name := entry[strings.IndexByte(entry, '=')+1:]
		at := slices.IndexFunc(list.Secrets, func(s api.Secret) bool { return strings.EqualFold(s.Name, name) })
		if at < 0 {
			return fmt.Errorf("--secret %s: there is no such secret; `ecsctl secrets ls` lists the names, and `ecsctl secrets set` stores one", cli.WithoutValue(entry))
		}
		hosts := list.Secrets[at].Hosts
		allowed := slices.DeleteFunc(slices.Clone(hosts), func(host string) bool {
			return !p.network || len(p.hosts) > 0 && !hostlist.Stored(p.hosts).AllowsName(host, hostlist.PortHTTPS)
		})
		switch s := &p.secrets; {
		case len(hosts) == 0:
			s.readable = append(s.readable, entry)
		case len(allowed) == 0:
			return cli.Usagef("--secret %s is added to requests to hosts that the assistant may not reach: add --allow-host %s", entry, strings.Join(hosts, ","))
		default:
			s.bound, s.hosts = append(s.bound, entry), slices.Compact(slices.Sorted(slices.Values(append(s.hosts, allowed...))))
		}
	}
	return nil
}

// of returns the secrets of a container.
func (s givenSecrets) of(network bool) []string {
	if network {
		return slices.Concat(s.readable, s.bound)
	}
	return s.readable
}

// instructions tells the assistant which secrets its containers have. The text is empty, or begins with a space.
func (s givenSecrets) instructions() (text string) {
	if len(s.readable) > 0 {
		text = " Every container has secrets of the user in these environment variables: " + variables(s.readable) + ". Use them by name, and do not print them."
	}
	if len(s.bound) > 0 {
		text += " In a container with a network, HTTPS requests to " + strings.Join(s.hosts, ", ") + " are signed in as the user, because the credentials " +
			"are added outside the container. So you need no token for them. These variables have only a placeholder, for programs that require a token: " +
			variables(s.bound) + "."
	}
	return text
}

func variables(entries []string) string {
	var names []string
	for _, entry := range entries {
		name, _, _ := strings.Cut(entry, "=")
		names = append(names, name)
	}
	return strings.Join(names, ", ")
}
