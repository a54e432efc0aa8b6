package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func clusterSettings(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "settings", Short: "Show the settings of the whole cluster, and where each value comes from", Args: cli.NoArgs,
		Example: "  ecsctl cluster settings"}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.ClusterSettings, error) {
		s, err := client.Settings(ctx)
		return s, explainOldNode(err)
	}, func(s *api.ClusterSettings) error { return showSettings(e, s) })
}

func clusterSet(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "set NAME=VALUE...", Short: "Change settings on all control nodes, without a restart (requires an admin key)", Args: cli.AtLeastOne("NAME=VALUE"),
		Long: "Change settings on all control nodes, without a restart. The values override those in the nodes' files, also\n" +
			"on nodes that join later. If one value is refused, none is changed. Separate the items of a list with commas.",
		Example: "  ecsctl cluster set e2b_isolation=gvisor key_rate=200\n" +
			"  ecsctl cluster set registries=127.0.0.1:5000,registry.example.com/team"}
	return changesSettings(e, c, func(arg string) (string, *string, error) {
		name, value, ok := strings.Cut(arg, "=")
		if !ok || name == "" {
			return "", nil, cli.Usagef("%q: want NAME=VALUE without spaces, such as max_finished=200000", arg)
		}
		return name, &value, nil
	})
}

func clusterUnset(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "unset NAME...", Short: "Let each control node use the value in its own file again (requires an admin key)",
		Args: cli.AtLeastOne("the name of a setting"), Example: "  ecsctl cluster unset key_rate"}
	return changesSettings(e, c, func(name string) (string, *string, error) { return name, nil, nil })
}

// changesSettings completes a command each of whose arguments changes one setting.
func changesSettings(e *cli.Env, c *cobra.Command, parse func(arg string) (name string, value *string, err error)) *cobra.Command {
	values := make(map[string]*string)
	c.PreRunE = func(_ *cobra.Command, args []string) error {
		for _, arg := range args {
			name, value, err := parse(arg)
			if err != nil {
				return err
			}
			name = strings.ReplaceAll(name, "-", "_")
			if _, twice := values[name]; twice {
				return cli.Usagef("%s is given twice; separate the items of a list with commas", name)
			}
			values[name] = value
		}
		return nil
	}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.ClusterSettings, error) {
		s, err := client.ChangeSettings(ctx, values)
		if p, ok := errors.AsType[*api.Problem](err); ok && p.Code == api.CodeBadRequest && len(p.Errors) == 0 {
			return nil, errors.New(p.Detail) // its title is about requests that cannot be read
		}
		return s, explainOldNode(err)
	}, func(s *api.ClusterSettings) error {
		s.Settings = slices.DeleteFunc(s.Settings, func(v api.ClusterSetting) bool {
			_, changed := values[v.Name]
			return !changed
		})
		return showSettings(e, s)
	})
}

func explainOldNode(err error) error {
	if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
		return errors.New("this control node is too old to have settings of the whole cluster: upgrade it, or use its file /etc/ecs/control.yaml")
	}
	return err
}

func showSettings(e *cli.Env, s *api.ClusterSettings) error {
	t := cli.NewTable("NAME", "VALUE", "SOURCE")
	for _, v := range s.Settings {
		source := v.Source
		switch v.Source {
		case api.SourceCluster:
			source = fmt.Sprintf("cluster: set %s ago by %s", cli.Age(v.SetAt, time.Now()), v.SetBy)
		case api.SourceNode:
			source = "file or flags of " + s.Node
		}
		if v.Nodes != nil {
			source += "; other nodes differ"
		}
		if !v.Settable {
			source += " (read only at the start)"
		}
		t.Add(v.Name, v.Value, source)
	}
	err := t.Print(e.Stdout)
	for _, problem := range s.Problems {
		e.Say("%s", problem)
	}
	return err
}
