package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ecs/control/state"
	"ecs/proto/api"
)

// Report returns all settings as this node uses them, and how the control nodes differ.
func (s *Source) Report() api.ClusterSettings {
	s.Current() // apply pending changes, so that the report shows what is in effect
	now := s.cfg.State.Snapshot().Settings()
	nodes := s.nodes(now)
	report := api.ClusterSettings{Node: cmp.Or(s.cfg.Name, s.cfg.ID)}
	for _, name := range Names() {
		v := api.ClusterSetting{Name: name, Value: s.defaults[name], Source: api.SourceDefault, Settable: table[name] == atOnce, Nodes: s.differing(now, nodes, name)}
		if set, ok := now.Set[name]; ok {
			v.Value, v.Source, v.SetBy, v.SetAt = set.Value, api.SourceCluster, set.By, set.At
		} else if local, ok := s.cfg.Local[name]; ok {
			v.Value, v.Source = local, api.SourceNode
		}
		report.Settings = append(report.Settings, v)
		if v.Nodes != nil {
			remedy := "make their files equal, and restart them one at a time"
			if v.Settable {
				remedy = "choose one value with `ecsctl cluster set " + name + "=VALUE`"
			}
			report.Problems = append(report.Problems, fmt.Sprintf("the control nodes differ in the setting %s (%s): %s", name, listValues(v.Nodes), remedy))
		}
	}
	for _, n := range nodes {
		if n.Problem != "" {
			report.Problems = append(report.Problems, fmt.Sprintf("the control node %s can't apply a setting, and keeps the previous value: %s", n.Name, n.Problem))
		}
	}
	return report
}

// nodes returns the local settings that the current control nodes have recorded in the state, sorted by node name.
func (s *Source) nodes(now *state.Settings) (nodes []state.LocalSettings) {
	for _, id := range s.cfg.Members() {
		if local, ok := now.Local[id]; ok {
			local.Name = cmp.Or(local.Name, id)
			nodes = append(nodes, local)
		}
	}
	slices.SortFunc(nodes, func(a, b state.LocalSettings) int { return strings.Compare(a.Name, b.Name) })
	return nodes
}

// differing returns each node's value of a setting, or nil if all use the same.
func (s *Source) differing(now *state.Settings, nodes []state.LocalSettings, name string) (values []api.NodeSetting) {
	if _, set := now.Set[name]; set {
		return nil
	}
	differ := false
	for _, n := range nodes {
		value, given := n.Values[name]
		if !given {
			value = s.defaults[name]
		}
		values = append(values, api.NodeSetting{Node: n.Name, Value: value})
		if first := values[0].Value; name == "audit_log" { // each node may have a path of its own
			differ = differ || (value == "") != (first == "")
		} else {
			differ = differ || value != first
		}
	}
	if !differ {
		return nil
	}
	return values
}

func listValues(values []api.NodeSetting) string {
	parts := make([]string, len(values))
	for i, v := range values {
		parts[i] = fmt.Sprintf("%s has %q", v.Node, v.Value)
	}
	return strings.Join(parts, ", ")
}
