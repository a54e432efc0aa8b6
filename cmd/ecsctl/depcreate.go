package main

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"

	"ecs/ops/check/verify"
	"ecs/ops/gce"
)

func (a *app) depCreate() *cobra.Command {
	c := &cobra.Command{Use: "create FILE", Aliases: []string{"cr"}, Short: "Create a cluster behind one address, check it, and print how to use it", Args: exactlyOne(deploymentFile),
		Long: "Create a cluster on Google Compute Engine: a network with firewall rules, machines in several zones,\n" +
			"and a load balancer with a static address in front of the control nodes. Run the command again\n" +
			"to create whatever is missing, such as a control node whose machine was lost.\n\n" +
			"In the end the command calls every operation of the API once, as `ecsctl verify` does."}
	packages, dryRun := packagesFlag(c), dryRunFlag(c)
	image := c.Flags().String("image", "busybox", "`IMAGE` for the tasks of the final check; it needs sh, echo, sleep and cat")
	wait := c.Flags().Duration("wait", 20*time.Minute, "`DURATION` to wait at most until the cluster answers; 0: neither wait nor check")
	c.RunE = func(c *cobra.Command, args []string) error {
		d, m, err := a.deployment(c.Context(), args[0])
		if err != nil {
			return err
		}
		p, err := gce.FindPackages(*packages)
		if err != nil {
			return usage("%w", err)
		}
		address, err := m.Create(c.Context(), p, *dryRun)
		if err != nil || *dryRun {
			return err
		}
		if *wait > 0 {
			if err := a.checkDeployment(c.Context(), d, m, *wait, *image); err != nil {
				return err
			}
		}
		return a.explainDeployment(d, address)
	}
	return c
}

// checkDeployment waits until the cluster answers, and verifies it.
func (a *app) checkDeployment(ctx context.Context, d *gce.Deployment, m *gce.Manager, wait time.Duration, image string) error {
	endpoint, err := m.AwaitCluster(ctx, wait)
	if err != nil {
		return fmt.Errorf("%w\nRun the same command again to go on waiting", err)
	}
	client, err := a.fleet(ctx, d, m)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if err := m.AwaitNodes(ctx, client); err != nil {
		return err
	}
	key, secret, err := a.depKey(d)
	if err != nil {
		return err
	}
	transport := endpoint.Transport()
	defer transport.CloseIdleConnections()
	target := verify.Target{Endpoint: endpoint.URL(), Key: key, Secret: secret, Image: image, HTTP: &http.Client{Transport: transport}}
	if err := verify.Run(ctx, target, a.tellCheck); err != nil {
		return fmt.Errorf("the cluster runs, but does not work as it should: %w", err)
	}
	return nil
}

// explainDeployment prints how to use the cluster.
func (a *app) explainDeployment(d *gce.Deployment, address string) error {
	var files []string // for a shell in any folder
	for _, path := range []string{d.KeyFile(), d.AuthorityFile()} {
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
	fmt.Fprintf(a.stdout, "\nThe cluster %s has the address %s.\n", d.Name, address)
	if domains := d.Domains(); len(domains) > 0 {
		fmt.Fprint(a.stdout, "\nMake these DNS records first:\n\n")
		for _, name := range domains {
			fmt.Fprintf(a.stdout, "    %s. A %s\n", name, address)
		}
	}
	_, err := fmt.Fprintf(a.stdout, "\nTo use it:\n\n"+
		"    export ECS_ENDPOINT=%s%s\n"+
		"    export ECS_KEY=$(cut -d: -f1 %[3]s) ECS_SECRET=$(cut -d: -f2 %[3]s)\n"+
		"    ecsctl run busybox echo hello\n\n"+
		"%[3]s has the cluster's first admin key. Keep it in a safe place.\n", endpoint, trust, files[0])
	return err
}
