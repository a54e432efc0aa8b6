package cluster

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"

	"ecs/proto/api"
)

// clusterSettings returns the file with the settings that a new node gets from its
// cluster.
func clusterSettings(role string, got *api.Admitted) ([]byte, error) {
	settings := map[string]any{"join": got.Join}
	if role == api.NodeControl {
		settings["bootstrap_expect"] = 0 // it must never form a new cluster
	}
	for name, text := range got.Settings {
		var value any = text
		// Numbers are written as numbers.
		if yaml.Unmarshal([]byte(text), &value) != nil || fmt.Sprint(value) != text {
			value = text
		}
		settings[strings.ReplaceAll(name, "-", "_")] = value
	}
	text, err := yaml.Marshal(settings)
	if err != nil {
		return nil, fmt.Errorf("write the cluster's settings: %w", err)
	}
	return append(fmt.Appendf(nil, "# Settings that this %s got from the cluster %s when it joined. Values in its own settings\n"+
		"# file override them. They are read when the daemon starts.\n", DaemonOf[role], got.Cluster), text...), nil
}

// DaemonOf is the name of the daemon for each role.
var DaemonOf = map[string]string{api.NodeControl: "control node", api.NodeAgent: "agent"}
