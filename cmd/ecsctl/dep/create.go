package dep

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/check"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/ops/check/verify"
	"ecs/ops/gce"
	"ecs/proto/api"
)

func depCreate(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "create FILE", Aliases: []string{"cr"}, Short: "Create a cluster behind one address, check it, and print how to use it", Args: cli.ExactlyOne(deploymentFile),
		Long: "Create a cluster on Google Compute Engine: a network with firewall rules, machines in several zones,\n" +
			"a bucket for the results of tasks, and a load balancer with a static address in front of the control\n" +
			"nodes. Run the command again to create whatever is missing, such as a control node whose machine\n" +
			"was lost.\n\n" +
			"In a company's project, give FILE the keys subnetwork, internal or allow_from. For a Shared VPC, the\n" +
			"command prints what the network's owner has to do, and stops. Run it again afterwards.\n\n" +
			"The cluster backs itself up every hour. The key for that is saved beside FILE, and `ecsctl dep restore`\n" +
			"needs it if all control nodes are lost.\n\n" +
			"For browsers to open the ports of sandboxes, give FILE the keys port_domain, port_cert and port_key:\n" +
			"a domain, and the files of its wildcard certificate. The command prints the DNS records to make.\n\n" +
			"The command first checks permissions, quotas, zones, the machine type, the image and the\n" +
			"organization's policy. If there are obstacles, it lists all of them and changes nothing.\n" +
			"Finally, the command calls every operation of the API once, as `ecsctl verify` does.",
		Example: "  ecsctl dep create cluster.yaml"}
	packages, dryRun := packagesFlag(c), dryRunFlag(c)
	image := imageFlag(c)
	anew := c.Flags().Bool("new", false, "create an empty cluster even if the bucket has backups of a lost one")
	wait := cli.DurationVar(c.Flags(), new(time.Duration), "wait", 20*time.Minute, "`DURATION` to wait at most until the cluster responds; 0: do not wait, check or turn backups on")
	c.RunE = func(c *cobra.Command, args []string) error {
		d, m, err := deployment(c.Context(), e, args[0])
		if err != nil {
			return err
		}
		p, err := gce.FindPackages(*packages)
		if err != nil {
			return cli.Usagef("%w", err)
		}
		m.Anew = *anew
		address, err := m.Create(c.Context(), p, *dryRun)
		if err != nil || *dryRun {
			return err
		}
		backups := func(ctx context.Context, client *api.Client) error { return setUpBackups(ctx, e, d, client) }
		if *wait <= 0 {
			e.Say("warning: a new cluster makes no backups until you run this command again without --wait 0")
		} else if err := checkDeployment(c.Context(), e, d, m, *wait, *image, backups); err != nil {
			return err
		}
		return explainDeployment(e, d, address)
	}
	return c
}

func imageFlag(c *cobra.Command) *string {
	return c.Flags().String("image", "busybox", "`IMAGE` for the tasks of the final check; it needs sh, echo, sleep and cat")
}

// checkDeployment waits until all machines have joined, calls finish, and verifies the cluster.
func checkDeployment(ctx context.Context, e *cli.Env, d *gce.Deployment, m *gce.Manager, wait time.Duration, image string, finish func(context.Context, *api.Client) error) error {
	endpoint, err := m.AwaitCluster(ctx, wait)
	if _, failed := errors.AsType[*gce.SetupFailure](err); failed {
		return err
	} else if err != nil {
		return fmt.Errorf("%w\nRun the same command again to keep waiting", err)
	}
	client, err := fleet(ctx, e, d, m)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	err = m.AwaitNodes(ctx, client)
	if _, failed := errors.AsType[*gce.SetupFailure](err); failed {
		return fmt.Errorf("%w. Then run this command again to finish", err)
	} else if err != nil {
		return err
	}
	if err := finish(ctx, client); err != nil {
		return err
	}
	if err := m.AwaitSubnet(ctx); err != nil {
		return err
	}
	key, secret, err := depKey(e, d)
	if err != nil {
		return err
	}
	transport := endpoint.Transport()
	defer transport.CloseIdleConnections()
	target := verify.Target{Endpoint: endpoint.URL(), Key: key, Secret: secret, Image: image, HTTP: &http.Client{Transport: transport}}
	if err := verify.Run(ctx, target, check.PrintResult(e.Stdout)); err != nil {
		return fmt.Errorf("the cluster runs, but does not work as it should: %w", err)
	}
	return nil
}

// explainDeployment prints how to use the cluster.
func explainDeployment(e *cli.Env, d *gce.Deployment, address string) error {
	var files []string // absolute paths, so that the commands work in any directory
	for _, path := range []string{d.Local().KeyFile, d.Local().AuthorityFile, d.Local().BackupKeyFile} {
		whole, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		files = append(files, shellescape.Quote(whole))
	}
	endpoint, trust := "https://"+address, ""
	if d.Public.APIDomain != "" {
		endpoint = "https://" + d.Public.APIDomain
	}
	if d.Public.APICert == "" {
		trust = " ECS_CA_CERT=" + files[1]
	}
	fmt.Fprintf(e.Stdout, "\nThe cluster %s has the address %s.\n", d.Name, address)
	if domains := d.Public.Domains(); len(domains) > 0 {
		fmt.Fprint(e.Stdout, "\nMake these DNS records first:\n\n")
		for _, name := range domains {
			fmt.Fprintf(e.Stdout, "    %s. A %s\n", name, address)
		}
	}
	_, err := fmt.Fprintf(e.Stdout, "\nTo use it:\n\n"+
		"    export ECS_ENDPOINT=%s%s\n"+
		"    export ECS_KEY=$(cut -d: -f1 %[3]s) ECS_SECRET=$(cut -d: -f2 %[3]s)\n"+
		"    ecsctl run busybox echo hello\n\n"+
		"%[3]s has an admin key of the cluster. Keep it in a safe place.\n", endpoint, trust, files[0])
	if _, missing := os.Stat(d.Local().BackupKeyFile); err == nil && missing == nil {
		_, err = fmt.Fprintf(e.Stdout, "%s has the key for backups. Keep a copy elsewhere, because `ecsctl dep restore` needs it.\n", files[2])
	}
	return err
}
