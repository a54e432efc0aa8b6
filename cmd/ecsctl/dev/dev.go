// Package dev is `ecsctl dev`, which runs a cluster on this machine.
package dev

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/contexts"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/local"
	"ecs/internal/objectstore/location"
	"ecs/ops/devcluster"
	"ecs/ops/package/shipped"
	"ecs/proto/api"
)

// elsewhere is the hint on systems other than Linux.
const elsewhere = "a virtual machine with Docker Engine will do; for an existing cluster, see `ecsctl context --help`"

// Command is `ecsctl dev`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("dev", "Run a complete cluster on this machine", devUp(e), devDown(e), devStatus(e), devAdd(e), devRemove(e))
}

func devUp(e *cli.Env) *cobra.Command {
	o := devcluster.Options{}
	var zones, cpus, memory, maxResult string
	var settings []string
	c := &cobra.Command{Use: "up", Short: "Start a cluster and wait until every node is ready", Args: cli.NoArgs,
		Long: "The nodes have the settings of an installation, but no rate limits, and they share this machine.\n" +
			"Tasks can run every image that this machine's Docker Engine has.\n" +
			"With --tls they serve HTTPS and HTTP/2, as an installation does.\n\n" +
			"If --dir has a cluster already, as after a reboot, its stopped processes start again with their data\n" +
			"and settings. Only --http-port can change then.\n\n" +
			"--set passes a setting that `ecs-control --help`, `ecs-agent --help` or `ecs-fence --help` lists.\n" +
			"Separate the entries of a list with commas, because a later --set of the same name replaces an earlier one.\n" +
			"A relative path starts in the node's own directory. Nodes that `ecsctl dev add` starts get the settings too.",
		Example: "  ecsctl dev up --controls 1 --agents 1\n  ecsctl dev up --tls --set control.key_rate=200 --set a1.labels=disk=ssd"}
	json := cli.JSONFlag(c)
	flags := c.Flags()
	flags.IntVar(&o.Controls, "controls", 3, "start `N` control nodes: 1, 3 or 5")
	flags.IntVar(&o.Agents, "agents", 3, "start `N` agents")
	flags.StringVar(&zones, "zones", "a,b,c", "`ZONES`, separated by commas, which are assigned to the nodes in turn")
	flags.StringVar(&o.Dir, "dir", devcluster.DefaultDir, "`DIRECTORY` for the cluster's files")
	flags.IntVar(&o.HTTPPort, "http-port", 8448, "first HTTP `PORT` of the control nodes; the others use the next ones")
	flags.BoolVar(&o.TLS, "tls", false, "serve HTTPS and HTTP/2, with a certificate of the cluster's own CA")
	flags.StringArrayVar(&settings, "set", nil, "`TARGET.NAME=VALUE` is a setting for daemons; TARGET is control, agent, fence, or one node such as a1")
	flags.StringVar(&cpus, "agent-cpus", "", "`N` CPUs of each agent (default: the machine's, divided among the agents, at least 1)")
	flags.StringVar(&memory, "agent-memory", "", "memory `SIZE` of each agent (default: three quarters of the machine's, divided among the agents)")
	flags.StringVar(&o.Runtime, "runtime", shipped.Runtime, "`RUNTIME` of the agents: docker, direct, or auto, which is direct where that works")
	flags.IntVar(&o.WarmCount, "warm-count", shipped.WarmCount, "at most `N` warm containers on each agent; 0: none")
	flags.StringVar(&o.DefaultRegistry, "default-registry", "", "`REGISTRY` for images without one in their name (default docker.io)")
	flags.StringArrayVar(&o.InsecureRegistries, "insecure-registry", nil, "`REGISTRY` to use without TLS")
	flags.StringSliceVar(&o.WebhookAllow, "webhook-allow", nil, "`ADDRESSES` or prefixes that webhooks may call although they are not public, such as 127.0.0.1")
	flags.StringVar(&o.ObjectStore, "object-store", "", "`URL` of a store that keeps results when their agent is gone: gs://BUCKET, s3://BUCKET?endpoint=URL, a directory, which is created, or none (default: a directory below --dir)")
	flags.StringVar(&o.ObjectStoreCredentials, "object-store-credentials", "", "`FILE` with the credentials for that store (default: the usual variables and files of AWS or Google Cloud)")
	flags.StringVar(&maxResult, "max-result", "", "maximum `SIZE` that a task may keep in that store of each stream, and of its files (default 100GiB)")
	flags.StringVar(&o.DockerHost, "docker-host", "", "`ADDRESS` of the engine (DOCKER_HOST; default: the local one)")
	cli.DurationVar(flags, &o.Within, "within", time.Minute, "`DURATION` to wait at most")
	return local.Command(c, elsewhere, func(ctx context.Context, _ []string) error {
		if err := devOptions(&o, zones, cpus, memory, c.Flags().Changed("agents")); err != nil {
			return err
		}
		if err := storeOptions(&o, maxResult, c.Flags().Changed("object-store")); err != nil {
			return err
		}
		for _, text := range settings {
			setting, err := devcluster.ParseSetting(text)
			if err != nil {
				return cli.Usagef("--set %q: %w", text, err)
			}
			o.Settings = append(o.Settings, setting)
		}
		noteFlags(&o, c)
		o.Progress = e.Stderr
		status, err := devcluster.Up(ctx, o)
		if err != nil {
			return err
		}
		warnOfStore(ctx, e, status)
		name, err := contexts.SaveDev(e, cli.Context{Dir: status.Dir, Endpoints: status.Endpoints, Key: status.Key, Secret: status.Secret, CACert: status.CACert})
		if err != nil {
			e.Say("the cluster runs, but has no context: %v", err)
		} else {
			e.Say("ecsctl uses this cluster from now on (context %s)", name)
			contexts.SayOverridden(e)
		}
		return printDev(e, status, *json)
	})
}

// noteFlags sets Flags and Given to the flags that describe the cluster.
func noteFlags(o *devcluster.Options, c *cobra.Command) {
	o.Flags = make(map[string]string)
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if slices.Contains([]string{"dir", "json", "within", "help"}, f.Name) {
			return
		}
		o.Flags[f.Name] = f.Value.String()
		if f.Changed {
			o.Given = append(o.Given, f.Name)
		}
	})
}

func devOptions(o *devcluster.Options, zones, cpus, memory string, agentsGiven bool) error {
	for _, z := range strings.Split(zones, ",") {
		if z = strings.TrimSpace(z); z != "" {
			o.Zones = append(o.Zones, z)
		}
	}
	if agentsGiven && o.Agents == 0 {
		o.Agents = devcluster.NoAgents
	}
	if cpus != "" {
		n, err := api.ParseCPU(cpus)
		if err != nil {
			return cli.Usagef("--agent-cpus: %w", err)
		}
		o.AgentCPUs = api.CPU(n)
	}
	if memory != "" {
		n, err := api.ParseSize(memory)
		if err != nil {
			return cli.Usagef("--agent-memory: %w", err)
		}
		o.AgentMemory = api.Size(n)
	}
	return nil
}

func storeOptions(o *devcluster.Options, maxResult string, storeGiven bool) (err error) {
	switch {
	case !storeGiven && o.ObjectStoreCredentials != "":
		return cli.Usagef("--object-store-credentials needs --object-store, because the default store is a directory")
	case !storeGiven:
		if o.ObjectStore, err = devcluster.OwnStore(o.Dir); err != nil {
			return err
		}
	case o.ObjectStore == "none" || o.ObjectStore == "":
		o.ObjectStore = ""
	default:
		if _, err := devcluster.ParseStore(o.ObjectStore); err != nil {
			return cli.Usagef("--object-store: %w", err)
		}
	}
	if maxResult != "" {
		n, err := api.ParseSize(maxResult)
		if err != nil {
			return cli.Usagef("--max-result: %w", err)
		}
		o.MaxResult = api.Size(n)
	}
	return nil
}

// warnOfStore says if the object store fails. Tasks run all the same, so that would be easy to miss.
func warnOfStore(ctx context.Context, e *cli.Env, status *devcluster.Status) {
	client, err := status.Client()
	if err != nil || status.ObjectStore == "" {
		return
	}
	defer client.Close()
	if store, err := client.CheckObjectStore(ctx); err != nil {
		e.Say("could not check the object store: %v", err)
	} else if store.Problem != "" {
		e.Say("the object store fails, so results stay on the agents: %s", store.Problem)
	}
}

func devStatus(e *cli.Env) *cobra.Command {
	var dir string
	c := &cobra.Command{Use: "status", Short: "Show a cluster that dev up started; fails if one of its processes is not running", Args: cli.NoArgs, Example: "  ecsctl dev status"}
	json := cli.JSONFlag(c)
	c.Flags().StringVar(&dir, "dir", devcluster.DefaultDir, "`DIRECTORY` of the cluster's files")
	return local.Command(c, elsewhere, func(ctx context.Context, _ []string) error {
		status, err := devcluster.ReadStatus(ctx, dir)
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("no cluster in %s: `ecsctl dev up --dir %s` starts one", dir, shellescape.Quote(dir))
		}
		if err != nil {
			return err
		}
		if err := printDev(e, status, *json); err != nil {
			return err
		}
		if missing := status.Missing(); len(missing) > 0 {
			return fmt.Errorf("these are not running: %s; `ecsctl dev up --dir %s` starts them",
				strings.Join(missing, ", "), shellescape.Quote(dir))
		}
		return nil
	})
}

func devDown(e *cli.Env) *cobra.Command {
	var dir string
	c := &cobra.Command{Use: "down", Short: "Stop a cluster that dev up started, and remove everything that belongs to it", Args: cli.NoArgs, Example: "  ecsctl dev down"}
	c.Flags().StringVar(&dir, "dir", devcluster.DefaultDir, "`DIRECTORY` of the cluster's files")
	return local.Command(c, elsewhere, func(ctx context.Context, _ []string) error {
		real, err := filepath.Abs(dir)
		if err != nil {
			return err
		}
		var store string
		if status, err := devcluster.ReadStatus(ctx, dir); err == nil {
			real, store = status.Dir, status.ObjectStore // The context has the path with links resolved.
		}
		if err := devcluster.Down(ctx, dir); err != nil {
			return err
		}
		if at, err := location.Parse(store); err == nil && !strings.HasPrefix(at.Path+"/", real+"/") {
			e.Say("the results of its tasks remain in %s; delete them there if you no longer need them", store)
		}
		return contexts.ForgetDev(e, real)
	})
}

func printDev(e *cli.Env, s *devcluster.Status, json bool) error {
	if json {
		return cli.PrintJSON(e.Stdout, s)
	}
	t := cli.NewTable("NAME", "ROLE", "ZONE", "PID", "HTTP", "HEALTH", "LEADER")
	for _, n := range s.Nodes {
		pid, leader := "down", ""
		if n.PID != 0 {
			pid = strconv.Itoa(n.PID)
		}
		if n.Leader {
			leader = "leader"
		}
		t.Add(n.Name, n.Role, n.Zone, pid, n.HTTP, n.Health, leader)
	}
	if err := t.Print(e.Stdout); err != nil {
		return err
	}
	if len(s.Endpoints) > 0 {
		fmt.Fprintf(e.Stdout, "\nThe dashboard is at %s/ui/, and `ecsctl dashboard` opens it signed in.\n", s.Endpoints[0])
	}
	if s.ObjectStore != "" {
		fmt.Fprintf(e.Stdout, "\nResults are kept in %s.\n", s.ObjectStore)
	}
	fmt.Fprintf(e.Stdout, "\nFiles are in %s. For other programs, such as curl:\n\n  export ECS_ENDPOINT=%s\n  export ECS_KEY=%s\n  export ECS_SECRET=%s\n",
		s.Dir, strings.Join(s.Endpoints, ","), s.Key, s.Secret)
	if s.CACert != "" {
		fmt.Fprintf(e.Stdout, "  export ECS_CA_CERT=%s\n\ncurl needs --cacert \"$ECS_CA_CERT\". A browser does not know this CA, and asks you to confirm the page.\n", shellescape.Quote(s.CACert))
	}
	return nil
}

func devAdd(e *cli.Env) *cobra.Command {
	o := devcluster.AddOptions{}
	c := &cobra.Command{Use: "add", Short: "Add nodes to the cluster, one after the other", Args: cli.NoArgs, Example: "  ecsctl dev add --agents 1"}
	json := cli.JSONFlag(c)
	flags := c.Flags()
	flags.IntVar(&o.Agents, "agents", 0, "add `N` agents")
	flags.IntVar(&o.Controls, "controls", 0, "add `N` control nodes; at most 5 are voters")
	flags.StringVar(&o.Zone, "zone", "", "`ZONE` of all new nodes (default: the zones with the fewest nodes)")
	flags.StringVar(&o.Dir, "dir", devcluster.DefaultDir, "`DIRECTORY` of the cluster's files")
	cli.DurationVar(flags, &o.Within, "within", 2*time.Minute, "`DURATION` to wait at most")
	return local.Command(c, elsewhere, func(ctx context.Context, _ []string) error {
		o.Progress = e.Stderr
		status, err := devcluster.Add(ctx, o)
		if err != nil {
			return err
		}
		return printDev(e, status, *json)
	})
}

func devRemove(e *cli.Env) *cobra.Command {
	o := devcluster.RemoveOptions{}
	c := &cobra.Command{Use: "remove NAME...", Short: "Remove nodes from the cluster, one after the other", Args: cli.AtLeastOne("a node's name"), Example: "  ecsctl dev remove a3"}
	json := cli.JSONFlag(c)
	flags := c.Flags()
	flags.StringVar(&o.Dir, "dir", devcluster.DefaultDir, "`DIRECTORY` of the cluster's files")
	flags.BoolVar(&o.Force, "force", false, "also remove nodes that can't leave in an orderly way")
	cli.DurationVar(flags, &o.Within, "within", time.Minute, "`DURATION` to wait for each node at most")
	return local.Command(c, elsewhere, func(ctx context.Context, names []string) error {
		o.Names, o.Progress = names, e.Stderr
		status, err := devcluster.Remove(ctx, o)
		if err != nil {
			return err
		}
		return printDev(e, status, *json)
	})
}
