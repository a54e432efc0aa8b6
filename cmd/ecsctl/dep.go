package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"ecs/ops/gce"
	"ecs/proto/api"
)

// depCommand manages clusters on Google Compute Engine. The names and short forms of its
// commands are those of the earlier service.
func (a *app) depCommand() *cobra.Command {
	c := group("dep", "Create and manage a cluster on Google Compute Engine",
		a.depCreate(), a.depInspect(), a.depScale(), a.depUpgrade(), a.depRemove(), a.depScaler(), a.depJoin())
	c.Long = "Create and manage a cluster on Google Compute Engine. A file describes the cluster; this is enough:\n\n" +
		"    {\"project\": \"my-project-123456\", \"region\": \"europe-west1\"}\n\n" +
		"The commands use the credentials of `gcloud auth application-default login`. Each can be repeated,\n" +
		"and goes on where an interrupted one ended.\n\n" +
		"create keeps the cluster's first admin key in a file beside the description. The other commands\n" +
		"use it, unless ECS_KEY and ECS_SECRET are set."
	return c
}

// deploymentFile describes the argument of the commands.
const deploymentFile = "the description of the cluster, such as deployment.json"

// deployment reads the description, prints its warnings and returns a manager for it.
func (a *app) deployment(ctx context.Context, path string) (*gce.Deployment, *gce.Manager, error) {
	d, err := gce.Read(path)
	if err != nil {
		return nil, nil, usage("%w", err)
	}
	for _, w := range d.Warnings {
		a.say("warning: %s: %s", path, w)
	}
	clients, err := gce.NewClients(ctx)
	if err != nil {
		return nil, nil, err
	}
	return d, gce.New(clients, d, a.progress), nil
}

// fleet returns a client for the running cluster.
func (a *app) fleet(ctx context.Context, d *gce.Deployment, m *gce.Manager) (*api.Client, error) {
	endpoint, err := m.Endpoint(ctx)
	if err != nil {
		return nil, err
	}
	key, secret, err := a.depKey(d)
	if err != nil {
		return nil, err
	}
	return api.New([]string{endpoint.URL()}, key, secret, api.WithTransport(endpoint.Transport()), api.WithPatience(time.Minute))
}

// depKey returns an admin key of the cluster: the one in flags or environment, else the
// first one.
func (a *app) depKey(d *gce.Deployment) (key, secret string, err error) {
	key, secret = a.pick(a.key, "ECS_KEY", ""), a.pick(a.secret, "ECS_SECRET", "")
	if key != "" && secret != "" {
		return key, secret, nil
	}
	first, err := d.FirstKey()
	if err == nil && first.Key == "" {
		err = usage("the file %s with the cluster's first admin key is missing: copy it from where the cluster was created, or set ECS_KEY and ECS_SECRET to another admin key", d.KeyFile())
	}
	return first.Key, first.Secret, err
}

func (a *app) depInspect() *cobra.Command {
	c := &cobra.Command{Use: "inspect FILE", Aliases: []string{"ins"}, Short: "Show the resources and machines of a cluster, and what is missing", Args: exactlyOne(deploymentFile)}
	c.RunE = func(c *cobra.Command, args []string) error {
		_, m, err := a.deployment(c.Context(), args[0])
		if err != nil {
			return err
		}
		all, err := m.Inspect(c.Context())
		if err != nil {
			return err
		}
		t := &table{header: []string{"RESOURCE", "NAME", "STATE"}}
		for _, s := range all {
			t.add(s.Kind, s.Name, s.State)
		}
		if err := t.print(a.stdout); err != nil {
			return err
		}
		return a.printInstances(c.Context(), m)
	}
	return c
}

func (a *app) printInstances(ctx context.Context, m *gce.Manager) error {
	instances, err := m.Instances(ctx)
	if err != nil {
		return err
	}
	t := &table{header: []string{"INSTANCE", "ROLE", "ZONE", "STATUS", "SPOT", "ADDRESS", "TEMPLATE"}}
	for _, i := range instances {
		spot := ""
		if i.Spot {
			spot = "yes"
		}
		t.add(i.Name, i.Role, i.Zone, i.Status, spot, i.Address, i.Template)
	}
	fmt.Fprintln(a.stdout)
	if err := t.print(a.stdout); err != nil {
		return err
	}
	scale, err := m.Scale(ctx)
	if err != nil || scale == nil {
		return err
	}
	return a.done(fmt.Sprintf("\nAgents wanted beside the control nodes: %s", scale))
}

func (a *app) depScale() *cobra.Command {
	c := &cobra.Command{Use: "scale FILE --agents N|MIN..MAX", Short: "Set how many machines only run tasks", Args: exactlyOne(deploymentFile),
		Long: "Set how many machines run tasks beside those with a control node. With a range the number\n" +
			"follows the queue: the cluster creates as many as would empty it, and removes some when fewer\n" +
			"have been enough for 5 minutes. A machine is deleted only when its tasks have ended.\n\n" +
			"The leading control node does the work, and this command shows the progress. If it is interrupted,\n" +
			"the work goes on."}
	agents := c.Flags().String("agents", "", "`NUMBER` of machines, such as 5, or a range such as 2..20")
	wait := c.Flags().Duration("wait", 30*time.Minute, "`DURATION` to wait at most until the number is reached; 0: don't wait")
	dryRun := dryRunFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if *agents == "" {
			return usage("--agents is required: a number such as 5, or a range such as 2..20")
		}
		scale, err := gce.ParseScale(*agents)
		if err != nil {
			return usage("--agents %w", err)
		}
		d, m, err := a.deployment(c.Context(), args[0])
		if err != nil {
			return err
		}
		if *dryRun {
			old, err := m.Scale(c.Context())
			if err != nil {
				return err
			}
			if old == nil {
				return a.done("there is no cluster yet")
			}
			return a.done(fmt.Sprintf("would change the number of agents from %s to %s", old, scale))
		}
		if err := m.SetAgents(c.Context(), scale); err != nil || *wait == 0 {
			return err
		}
		client, err := a.fleet(c.Context(), d, m)
		if err != nil {
			return err
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(c.Context(), *wait)
		defer cancel()
		if err := m.AwaitAgents(ctx, client); errors.Is(err, context.DeadlineExceeded) && c.Context().Err() == nil {
			return fmt.Errorf("the number is not reached after %s. The cluster goes on; on the control instances, `journalctl -u ecs-scaler` has the reason", *wait)
		} else if err != nil {
			return err
		}
		return nil
	}
	return c
}

func (a *app) depUpgrade() *cobra.Command {
	c := &cobra.Command{Use: "upgrade FILE", Short: "Replace all machines by new ones with other packages or settings, one after the other", Args: exactlyOne(deploymentFile),
		Long: "Replace all machines of a cluster, while it works, by new ones with the packages in --packages and\n" +
			"the present settings and certificates of FILE. The control nodes are replaced one after the other,\n" +
			"the leader last, and then the machines that only run tasks. A machine is deleted only when its\n" +
			"tasks have ended."}
	packages, dryRun := packagesFlag(c), dryRunFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		d, m, err := a.deployment(c.Context(), args[0])
		if err != nil {
			return err
		}
		p, err := gce.FindPackages(*packages)
		if err != nil {
			return usage("%w", err)
		}
		client, err := a.fleet(c.Context(), d, m)
		if err != nil {
			return err
		}
		defer client.Close()
		if err := m.Upgrade(c.Context(), p, client, *dryRun); err != nil || *dryRun {
			return err
		}
		return a.done("all machines run version " + p.Version)
	}
	return c
}

func packagesFlag(c *cobra.Command) *string {
	return c.Flags().String("packages", "dist", "`DIRECTORY` with the packages of ECS, as `make dist` makes them")
}

func dryRunFlag(c *cobra.Command) *bool {
	return c.Flags().Bool("dry-run", false, "only print what would be done")
}

func (a *app) depRemove() *cobra.Command {
	c := &cobra.Command{Use: "remove FILE", Aliases: []string{"rm", "del", "delete"}, Short: "Delete a cluster with everything that was created for it", Args: exactlyOne(deploymentFile),
		Long: "Delete a cluster with all its machines, its tasks and their output, and everything else that\n" +
			"`ecsctl dep create` has made in the project. The command asks for the cluster's name first,\n" +
			"unless --yes is given."}
	yes, dryRun := c.Flags().Bool("yes", false, "don't ask"), dryRunFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		d, m, err := a.deployment(c.Context(), args[0])
		if err != nil {
			return err
		}
		if !*yes && !*dryRun {
			if err := a.confirm(d); err != nil {
				return err
			}
		}
		if err := m.Remove(c.Context(), *dryRun); err != nil || *dryRun {
			return err
		}
		if err := d.Forget(); err != nil {
			return err
		}
		return a.done(fmt.Sprintf("the cluster %s is removed", d.Name))
	}
	return c
}

// confirm asks for the cluster's name, because a removed cluster can't be restored.
func (a *app) confirm(d *gce.Deployment) error {
	fmt.Fprintf(a.stderr, "This deletes the cluster %s in the project %s with all its tasks. Type its name to go on: ", d.Name, d.Project)
	answer := ""
	if _, err := fmt.Fscanln(a.stdin, &answer); err != nil || answer != d.Name {
		return usage("nothing was deleted: the answer was not %q (without a terminal, use --yes)", d.Name)
	}
	return nil
}
