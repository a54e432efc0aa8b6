// Package settings has the settings that must be the same on all control nodes, because any of them may
// serve a client or become the leader.
//
// A value that an admin has set is in the replicated state, and applies everywhere. Any other value is
// local: it comes from the file, variables and flags of each node. Nodes note their local values in the
// replicated state too, so that differences can be reported.
package settings

import (
	"flag"
	"maps"
	"slices"
	"strings"

	"ecs/internal/daemon"
)

// effect says when a setting takes effect.
type effect int

const (
	// atOnce is for settings that an admin can change while the cluster runs.
	atOnce effect = iota + 1
	// atStart is for settings that decide who can reach, manage or join the cluster. They are always local, because
	// a wrong value in the replicated state could lock out the admin who has to correct it. Unless
	// they are among the Values, their defaults are empty.
	atStart
)

// table has all settings of the cluster, by their names in files. A control node that joins copies
// their local values from the node that admits it.
var table = map[string]effect{
	"address_concurrency":       atOnce,
	"address_rate":              atOnce,
	"allow_public_ports":        atOnce,
	"api_domain":                atStart,
	"audit_argv":                atOnce,
	"audit_log":                 atOnce,
	"audit_log_age":             atOnce,
	"audit_log_files":           atOnce,
	"audit_log_size":            atOnce,
	"backup_days":               atOnce,
	"backup_interval":           atOnce,
	"backup_key":                atOnce,
	"compare_interval":          atOnce,
	"default_registry":          atOnce,
	"docs_concurrency":          atOnce,
	"docs_rate":                 atOnce,
	"e2b_code_image":            atOnce,
	"e2b_code_memory":           atOnce,
	"e2b_cpu_reservation":       atOnce,
	"e2b_cpus":                  atOnce,
	"e2b_host_lists":            atOnce,
	"e2b_image":                 atOnce,
	"e2b_isolation":             atOnce,
	"e2b_memory":                atOnce,
	"e2b_memory_reservation":    atOnce,
	"e2b_save_every":            atOnce,
	"e2b_sudo_user":             atOnce,
	"gce_agent_account":         atStart,
	"gce_control_account":       atStart,
	"gce_project":               atStart,
	"htpasswd_role":             atStart,
	"identity_aws_role_prefix":  atOnce,
	"identity_google_provider":  atOnce,
	"identity_google_token_url": atOnce,
	"identity_issuer":           atOnce,
	"key_concurrency":           atOnce,
	"key_quota":                 atOnce,
	"key_rate":                  atOnce,
	"max_default_pauses":        atOnce,
	"max_finished":              atOnce,
	"max_key_life":              atOnce,
	"max_result":                atOnce,
	"object_store":              atOnce,
	"overbook_memory":           atOnce,
	"port_domain":               atOnce,
	"port_rate":                 atOnce,
	"registries":                atOnce,
	"tls_ciphers":               atStart,
	"tls_versions":              atStart,
	"trusted_proxies":           atOnce,
	"upgrade_finalize_after":    atOnce,
	"webhook_allow":             atOnce,
	"webhook_pause":             atOnce,
}

// Names returns the names of all settings of the cluster, sorted.
func Names() []string { return slices.Sorted(maps.Keys(table)) }

// FlagName returns the name of a setting on the command line.
func FlagName(name string) string { return strings.ReplaceAll(name, "_", "-") }

func fileName(flagName string) string { return strings.ReplaceAll(flagName, "-", "_") }

// Given returns the settings of the cluster that were given to a daemon with these flags, by name.
func Given(fs *flag.FlagSet) map[string]string {
	given := make(map[string]string)
	fs.Visit(func(f *flag.Flag) {
		if name := fileName(f.Name); table[name] != 0 {
			given[name] = textOf(f)
		}
	})
	return given
}

// textOf returns the value of a flag in a canonical form that the flag can parse.
func textOf(f *flag.Flag) string {
	switch v := f.Value.(type) {
	case *daemon.List:
		return strings.Join(slices.Compact(slices.Sorted(slices.Values(*v))), ",")
	case *daemon.Bytes:
		if *v == 0 {
			return "0"
		}
	}
	return f.Value.String()
}
