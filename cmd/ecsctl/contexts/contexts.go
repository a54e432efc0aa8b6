// Package contexts is `ecsctl context`, which saves clusters and chooses one of them.
package contexts

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
)

// Command is `ecsctl context`.
func Command(e *cli.Env) *cobra.Command {
	c := cli.Group("context", "Choose the cluster that ecsctl uses", contextList(e), contextUse(e), contextShow(e), contextAdd(e), contextRemove(e))
	c.Long = "A context is a cluster with its addresses and an API key. `ecsctl dev up` saves one. The\n" +
		"variables ECS_ENDPOINT, ECS_KEY, ECS_SECRET and ECS_CA_CERT override the current\n" +
		"context. The flag --context overrides the variables, and the other flags override everything.\n" +
		"A key without an endpoint goes to the context's cluster. With an endpoint that the context\n" +
		"does not have, the context is ignored, unless --context names it."
	return c
}

func contextList(e *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "ls", Short: "List the contexts; * marks the current one", Args: cli.NoArgs, Example: "  ecsctl context ls",
		RunE: func(*cobra.Command, []string) error {
			f, err := cli.ReadContexts(e.Vars)
			if err != nil {
				return err
			}
			t := cli.NewTable("CURRENT", "NAME", "ENDPOINTS", "DIRECTORY")
			for _, name := range slices.Sorted(maps.Keys(f.Contexts)) {
				current := ""
				if name == f.Current {
					current = "*"
				}
				t.Add(current, name, strings.Join(f.Contexts[name].Endpoints, ","), f.Contexts[name].Dir)
			}
			return t.Print(e.Stdout)
		}}
}

// knownContext returns an error for a name that does not exist.
func knownContext(f *cli.Contexts, name string) error {
	if _, known := f.Contexts[name]; !known {
		return cli.Usagef("there is no context %s: `ecsctl context ls` lists them", name)
	}
	return nil
}

func contextUse(e *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "use NAME", Short: "Use a context from now on", Args: cli.ExactlyOne("a context's name"), Example: "  ecsctl context use dev",
		ValidArgsFunction: completeContexts(e),
		RunE: func(_ *cobra.Command, args []string) error {
			err := cli.ChangeContexts(e.Vars, func(f *cli.Contexts) error {
				f.Current = args[0]
				return knownContext(f, args[0])
			})
			if err == nil {
				SayOverridden(e)
			}
			return err
		}}
}

func contextShow(e *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "show [NAME]", Short: "Show a context without its secret; by default the current one", Args: cobra.MaximumNArgs(1),
		Example: "  ecsctl context show", ValidArgsFunction: completeContexts(e),
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := cli.ReadContexts(e.Vars)
			if err != nil {
				return err
			}
			name := append(args, f.Current)[0]
			if name == "" {
				return cli.Usagef("no context is chosen: `ecsctl context use NAME` chooses one")
			}
			if err := knownContext(f, name); err != nil {
				return err
			}
			c, s := f.Contexts[name], cli.NewSheet(e.Stdout)
			s.Line("Context", name)
			s.Line("Endpoints", strings.Join(c.Endpoints, ","))
			s.Line("Key", c.Key)
			if c.Login != nil {
				s.Line("Login", c.Login.Person+", from "+c.Login.From+", with the rule "+c.Login.Rule)
			}
			s.Line("Credentials", c.Credentials)
			s.Line("CA", c.CACert)
			s.Line("Directory", c.Dir)
			return s.Flush()
		}}
}

func contextAdd(e *cli.Env) *cobra.Command {
	var credentials string
	c := &cobra.Command{Use: "add NAME", Short: "Save the cluster of the given flags and variables as a context", Args: cli.ExactlyOne("a context's name"),
		Long: "Save the cluster of the given flags and variables as a context, and make that the current one.\n" +
			"Without an endpoint, the new context is for the cluster of the current one, and gets its CA.",
		Example: "  ecsctl context add prod --endpoint https://ecs.example.com:8448 --credentials admin.key\n" +
			"  ECS_ENDPOINT=https://10.0.0.1:8448 ECS_KEY=... ECS_SECRET=... ecsctl context add test"}
	c.Flags().StringVar(&credentials, "credentials", "", "`FILE` with KEY:SECRET, which is read whenever the context is used")
	c.RunE = func(_ *cobra.Command, args []string) error {
		made, err := chosenCluster(e)
		if err != nil {
			return err
		}
		made.Key, made.Secret = e.Target.Given(e.Target.Key, "ECS_KEY"), e.Target.Given(e.Target.Secret, "ECS_SECRET")
		if credentials != "" {
			made.Key, made.Secret = "", ""
			made.Credentials, err = filepath.Abs(credentials)
		} else if made.Key == "" || made.Secret == "" {
			return cli.Usagef("an API key and its secret are required: use --credentials, --api-key and --api-secret, " +
				"or set ECS_KEY and ECS_SECRET, which count only without --context")
		}
		if made.CACert != "" && err == nil {
			made.CACert, err = filepath.Abs(made.CACert)
		}
		if err != nil {
			return err
		}
		err = cli.ChangeContexts(e.Vars, func(f *cli.Contexts) error {
			if _, there := f.Contexts[args[0]]; there {
				return cli.Usagef("there is a context %s already: `ecsctl context rm %[1]s` removes it", args[0])
			}
			f.Contexts[args[0]], f.Current = made, args[0]
			return nil
		})
		if from := e.Target.ContextName(); err == nil && from != "" {
			e.Say("no endpoint was given, so %s is for the same cluster as the context %s: %s",
				cli.Cell(args[0]), cli.Cell(from), cli.Cell(strings.Join(made.Endpoints, ",")))
		}
		return err
	}
	return c
}

// chosenCluster returns the endpoints and the CA for a new context. Without an endpoint, they are those that any other
// command would use with the same flags and variables.
func chosenCluster(e *cli.Env) (cli.Context, error) {
	if e.Target.Given(e.Target.Endpoint, "ECS_ENDPOINT") != "" {
		return cli.Context{Endpoints: e.Target.Endpoints(), CACert: e.Target.Given(e.Target.CACert, "ECS_CA_CERT")}, nil
	}
	urls, _, err := e.Target.Cluster()
	return cli.Context{Endpoints: urls, CACert: e.Target.CAFile()}, err
}

func contextRemove(e *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "rm NAME...", Short: "Remove contexts; the clusters stay", Args: cli.AtLeastOne("a context's name"), Example: "  ecsctl context rm test",
		ValidArgsFunction: completeContexts(e),
		RunE: func(_ *cobra.Command, args []string) error {
			return cli.ChangeContexts(e.Vars, func(f *cli.Contexts) error {
				for _, name := range args {
					if err := knownContext(f, name); err != nil {
						return err
					}
					f.Remove(name)
				}
				return nil
			})
		}}
}

func completeContexts(e *cli.Env) cobra.CompletionFunc {
	return func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
		f, err := cli.ReadContexts(e.Vars)
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return slices.Sorted(maps.Keys(f.Contexts)), cobra.ShellCompDirectiveNoFileComp
	}
}

// SaveDev makes a cluster of dev up the current context, and returns its name.
func SaveDev(e *cli.Env, made cli.Context) (name string, err error) {
	err = cli.ChangeContexts(e.Vars, func(f *cli.Contexts) error {
		name = "dev"
		for n := 2; f.Contexts[name].Endpoints != nil && f.Contexts[name].Dir != made.Dir; n++ {
			name = fmt.Sprintf("dev-%d", n)
		}
		made.Before = f.Contexts[name].Before
		if made.Before == "" && f.Current != name {
			made.Before = f.Current
		}
		f.Contexts[name], f.Current = made, name
		return nil
	})
	return name, err
}

// ForgetDev removes the context of a cluster that dev down has removed.
func ForgetDev(e *cli.Env, dir string) error {
	f, err := cli.ReadContexts(e.Vars)
	if err != nil {
		return err
	}
	for name, c := range f.Contexts {
		if c.Dir == dir {
			return cli.ChangeContexts(e.Vars, func(f *cli.Contexts) error { f.Remove(name); return nil })
		}
	}
	return nil
}

// SayOverridden warns if variables override the context that was just chosen.
func SayOverridden(e *cli.Env) {
	if e.Vars.Get("ECS_ENDPOINT") != "" || e.Vars.Get("ECS_KEY") != "" {
		e.Say("ECS_ENDPOINT or ECS_KEY is set and overrides the context: unset ECS_ENDPOINT ECS_KEY ECS_SECRET ECS_CA_CERT")
	}
}
