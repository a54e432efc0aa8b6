package cli

import (
	"fmt"
	"strings"

	"ecs/internal/hostlist"
	"ecs/internal/task"
)

// SplitHosts returns the entries in the value of a flag. Commas and white space separate them, so a value can be the content of a file.
func SplitHosts(value string) []string { return strings.Fields(strings.ReplaceAll(value, ",", " ")) }

// AllowedHosts checks the values of --allow-host, and returns their entries as the cluster stores them.
// network is the value of --network, if any.
func AllowedHosts(values []string, network string) ([]string, error) {
	if len(values) > 0 && network != "" && network != string(task.NetworkHosts) {
		return nil, fmt.Errorf("--allow-host can't be used with --network %s: leave out --network to reach only the named hosts", network)
	}
	entries := SplitHosts(strings.Join(values, " "))
	for i, entry := range entries {
		entries[i] = WithoutValue(entry) // a flag whose value was left out takes the next argument, which may be a secret
	}
	list, err := hostlist.Parse(entries)
	if err != nil {
		return nil, fmt.Errorf("--allow-host: %w", err)
	}
	return list.Strings(), nil
}
