package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ecs/proto/api"
)

// flagValues are the values that completion in a shell offers for flags.
var flagValues = map[string][]string{
	"state":       {api.StatePending, api.StateAssigned, api.StateRunning, api.StatePaused, api.StateFinished},
	"on-deadline": {api.OnDeadlineEnd, api.OnDeadlinePause},
	"runtime":     {"docker", "direct", "auto"},
	"isolation":   {"default", "gvisor"},
	"network":     {"none", "egress", "hosts"},
	"allow-host":  {},
	"stream":      {api.Stdout, api.Stderr},
}

// addCompletions makes a shell offer values and nodes instead of file names.
func addCompletions(e *Env, c *cobra.Command) {
	for _, below := range c.Commands() {
		addCompletions(e, below)
	}
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		values := flagValues[f.Name]
		switch {
		case f.Name == "role" && c.CommandPath() == "ecsctl keys create":
			values = []string{api.RoleRead, api.RoleRun, "operate", "admin", "backup"}
		case f.Name == "isolation" && c.Parent().Name() == "keys":
			values = []string{api.IsolationGVisor, "any"}
		case f.Name == "role":
			values = []string{api.NodeControl, api.NodeAgent}
		}
		if f.Name == "secret" && f.Value.Type() == "stringArray" {
			_ = c.RegisterFlagCompletionFunc(f.Name, CompleteSecrets(e)) // fails only for an unknown flag
		}
		if values != nil {
			_ = c.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)) // fails only for an unknown flag
		}
	})
	if c.ValidArgsFunction == nil && (strings.Contains(c.Use, " NODE") || strings.Contains(c.Use, " [NODE]")) {
		c.ValidArgsFunction = completeNodes(e)
	}
}

func completeNodes(e *Env) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, beginning string) ([]string, cobra.ShellCompDirective) {
		client, err := e.Target.Client()
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer client.Close()
		nodes, _ := client.Nodes(c.Context()) // after an error there is nothing to offer
		var names []string
		for _, n := range nodes {
			if strings.HasPrefix(n.Name, beginning) {
				names = append(names, n.Name+"\t"+Printable(n.Zone+" "+n.Status))
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// CompleteSecrets makes a shell offer the names of the caller's stored secrets, also after VARIABLE=.
func CompleteSecrets(e *Env) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, beginning string) (names []string, _ cobra.ShellCompDirective) {
		client, err := e.Target.Client()
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer client.Close()
		if list, err := client.Secrets(c.Context(), ""); err == nil {
			for _, s := range list.Secrets {
				if name := beginning[:strings.IndexByte(beginning, '=')+1] + s.Name; strings.HasPrefix(name, beginning) {
					names = append(names, name)
				}
			}
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
