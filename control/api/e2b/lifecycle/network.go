package lifecycle

import (
	"log/slog"
	"net/http"
	"slices"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/hostlist"
	"ecs/internal/task"
)

// networkInfo is the JSON member "network" in a sandbox's description.
type networkInfo struct {
	Allow    []string               `json:"allowOut,omitzero"`
	Deny     []string               `json:"denyOut,omitzero"`
	Public   bool                   `json:"allowPublicTraffic"`
	PortHost string                 `json:"maskRequestHost,omitempty"`
	Headers  map[string][]shownRule `json:"rules,omitempty"`
}

func describeNetwork(s *task.Spec, allowPublic bool) *networkInfo {
	info := &networkInfo{Public: allowPublic && len(s.PublicPorts) > 0, PortHost: s.PortHost, Headers: describeHeaders(s.HeaderRules)}
	if s.Network == task.NetworkHosts {
		q := rulesOf(s.AllowHosts)
		info.Allow, info.Deny = q.Allow, q.Deny
	}
	return info
}

// firstNetwork returns the network mode and the host allowlist of a new sandbox. alwaysList is the setting e2b_host_lists.
func firstNetwork(q rules, c *access.Ceilings, alwaysList bool) (task.Network, []string, error) {
	hosts, err := hostsWithin(q, c)
	switch {
	case err != nil:
		return "", nil, err
	case q.Headers != nil && !state.InNetworks(c, task.NetworkHosts):
		return "", nil, &e2b.Error{Status: http.StatusForbidden, Message: "your key may not give a sandbox a network, so leave out the rules that add headers"}
	case len(hosts) == 0 && !state.InNetworks(c, task.NetworkHosts):
		return task.NetworkNone, nil, nil
	case alwaysList || q.hasEntries() || q.Headers != nil:
		return task.NetworkHosts, hosts, nil
	case len(hosts) == 0:
		return task.NetworkNone, nil, nil
	case len(c.Hosts) > 0:
		return task.NetworkHosts, hosts, nil
	case q.demandsInternet():
		return task.NetworkEgress, nil, nil
	}
	return "", nil, nil // admission chooses the widest network that the key may use
}

// hostsWithin translates rules to a host allowlist. If the rules leave the internet open by default, the list is narrowed to what the
// ceilings allow. Hosts that the caller has named stay in the list, so that a forbidden host causes an error later.
func hostsWithin(q rules, c *access.Ceilings) ([]string, error) {
	list, byDefault, err := q.hosts()
	if err != nil || !byDefault {
		return list.Strings(), err
	}
	hosts := list.Strings()
	explicit := hosts[1:] // all but the entry *
	switch offline := !state.InNetworks(c, task.NetworkHosts) || c.Hosts != nil && len(c.Hosts) == 0; {
	case offline && !q.demandsInternet():
		return slices.DeleteFunc(list[1:], hostlist.Entry.IsException).Strings(), nil
	case offline, state.ForbiddenHost(c, hosts) == "":
		return hosts, nil
	case list.HasExceptions(): // the host names in the ceiling would override the denied subnets
		return nil, &e2b.Error{Status: http.StatusForbidden, Message: "your key is limited to an egress allowlist, from which denyOut cannot remove subnets: " +
			"leave denyOut out to get that list, or pass denyOut: ['" + allTraffic + "'] and name the hosts in allowOut"}
	case state.ForbiddenHost(c, explicit) != "":
		return explicit, nil
	}
	return c.Hosts, nil // also for allowInternetAccess: true, which frameworks send by themselves
}

// updateNetwork replaces all rules of a sandbox, and answers when they are enforced.
func (h *Resource) updateNetwork(w http.ResponseWriter, r *route.Request) error {
	q, err := parseRules(r.Body)
	if err != nil {
		return err
	}
	t, err := h.FindCurrent(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	if t.Spec.Network != task.NetworkHosts && len(q.Headers) == 0 { // headers get a refusal with their own remedy
		return errNoList(t.Spec.Network)
	}
	hosts, err := hostsWithin(q, ceilingsOf(h.Env, r))
	if err == nil {
		r.Details = append(route.HostDetails(hosts), secretDetails(t, q.Headers)...)
		_, err = h.Sandboxes.Network.SetHostsAndRules(r.Context(), t, hosts, q.Headers)
	}
	return route.NoContent(w, err)
}

// secretDetails describes the new headers of a sandbox for the audit record.
func secretDetails(t *task.Task, headers []codec.HeaderRule) []slog.Attr {
	if t.Spec.Authority == "" {
		return nil
	}
	hosts, names := []string{}, []string{}
	for _, rule := range headers[:min(len(headers), task.MaxHeaderRules)] { // more are refused
		hosts, names = append(hosts, rule.Host), append(names, rule.Secrets...)
	}
	return []slog.Attr{slog.Any("header_hosts", slices.Compact(hosts)), slog.Any("secret_names", names[:min(len(names), task.MaxSecretUses)])}
}

// errNoList refuses to change the network of a sandbox without an allowlist. It suggests a rule that gives an equivalent list.
func errNoList(network task.Network) *e2b.Error {
	member := "allowOut"
	if network == task.NetworkNone {
		member = "denyOut"
	}
	return &e2b.Error{Status: http.StatusConflict, Message: "the network of this sandbox cannot be changed, because it has started without an egress allowlist: " +
		"create it with network: { " + member + ": ['" + allTraffic + "'] }, or have an admin give all new sandboxes an allowlist with `ecsctl cluster set e2b_host_lists=true`"}
}
