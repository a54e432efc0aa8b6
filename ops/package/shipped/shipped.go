// Package shipped holds the settings files that the packages install. Everything that promises the
// settings of an installation, such as `ecsctl dev up` and the clusters of tests, reads them from here.
package shipped

import (
	_ "embed" // for the two files

	"go.yaml.in/yaml/v3"
)

// These are the defaults of the agent's settings runtime and warm_count.
const (
	Runtime   = "auto"
	WarmCount = 8
)

var (
	//go:embed agent.yaml
	agentFile []byte
	//go:embed control.yaml
	controlFile []byte
)

// Agent returns the settings of a newly installed agent by name. The caller may change the map.
func Agent() map[string]any { return parse(agentFile) }

// Control returns the settings of a newly installed control node by name. The caller may change the map.
func Control() map[string]any { return parse(controlFile) }

func parse(file []byte) (settings map[string]any) {
	if err := yaml.Unmarshal(file, &settings); err != nil {
		panic(err) // The file is part of the program, and every test with a cluster reads it.
	}
	return settings
}
