package run

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// FlagGroup is a heading in the help of a command, with the flags below it.
type FlagGroup struct {
	Title string
	Names string // separated by spaces, in the order in which the help lists them
}

// taskGroups has the less common flags of ecsctl run and ecsctl batch run.
var taskGroups = []FlagGroup{
	{"Container Flags", "entrypoint workdir user env-file identity cap-add allow-setuid isolation"},
	{"Image Flags", "pull pull-timeout with-registry-auth registry-user"},
	{"File and Result Flags", "dataset follow-links create-outputs max-output max-outputs retention label webhook"},
	{"Resource Flags", "gpus cpu-reservation memory-reservation allow-oom-kills disk shm-size pids-limit ulimit"},
	{"Retry Flags", "retry-program retry-on backoff halt retry at-most-once all-attempts key"},
	{"Timeout Flags", "total-timeout queue-timeout stop-timeout stop-signal lease"},
	{"Schedule Flags", "schedule time-zone overlap replace"},
	{"Placement Flags", "zone constraint spread priority"},
}

// GroupFlags makes the help of a command that submits tasks list its flags in groups. The given groups
// come first, followed by those that all such commands share. Flags in no group come last.
func GroupFlags(c *cobra.Command, first ...FlagGroup) {
	c.SetUsageFunc(func(c *cobra.Command) error {
		_, err := fmt.Fprintf(c.OutOrStderr(), "Usage:\n  %s\n\nExamples:\n%s\n\n%sGlobal Flags:\n%s", c.UseLine(), c.Example,
			describeGroups(c.LocalFlags(), slices.Concat(first, taskGroups)), c.InheritedFlags().FlagUsages())
		return err
	})
}

// describeGroups returns a paragraph for each group. It skips the names that flags does not have.
func describeGroups(flags *pflag.FlagSet, groups []FlagGroup) string {
	other := FlagGroup{Title: "Other Flags"}
	flags.VisitAll(func(f *pflag.Flag) { other.Names += " " + f.Name })

	var text strings.Builder
	listed := make(map[string]bool)
	for _, group := range append(groups, other) {
		var set pflag.FlagSet // its zero value keeps the order in which flags are added
		for name := range strings.FieldsSeq(group.Names) {
			if f := flags.Lookup(name); f != nil && !listed[name] {
				listed[name] = true
				set.AddFlag(f)
			}
		}
		fmt.Fprintf(&text, "%s:\n%s\n", group.Title, set.FlagUsages())
	}
	return text.String()
}
