package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ecs/internal/daemon/admin"
	"ecs/ops/check/doctor"
	"ecs/proto/api"
)

// errFaults is the result of doctor when something does not work.
var errFaults = errors.New("there are faults")

func (a *app) doctorCommand() *cobra.Command {
	c := &cobra.Command{Use: "doctor", Args: none, Short: "Look for faults on this machine and in the cluster, and say what to do",
		Long: "Check this machine (Docker Engine, cgroups, clock, disk, limits) and the cluster (control nodes,\n" +
			"versions, certificates, agents). Run it as root on a machine with a control node, and the cluster is\n" +
			"asked without an API key; elsewhere set ECS_ENDPOINT, ECS_KEY and ECS_SECRET of a key with the role\n" +
			"operate. Nothing is changed. The exit status is 1 if there is a fault, not if there are only warnings."}
	machine := c.Flags().Bool("machine", false, "check only this machine")
	cluster := c.Flags().Bool("cluster", false, "check only the cluster")
	json := asJSON(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		var checks []doctor.Check
		if !*cluster {
			checks = doctor.Machine{Disks: []string{"/var/lib/docker", "/var/lib/ecs", "/"}}.Checks()
		}
		if !*machine {
			client, err := a.clusterToCheck(c.Context())
			if err != nil && *cluster {
				return err
			}
			if client != nil {
				defer client.Close()
				checks = append(checks, doctor.Cluster(client)...)
			} else {
				a.say("the cluster is not checked: %v", err)
			}
		}
		found := doctor.Run(c.Context(), checks)
		if *json {
			if err := printJSON(a.stdout, found); err != nil {
				return err
			}
		} else {
			a.showFindings(found)
		}
		for _, f := range found {
			if f.Severity == doctor.Fault {
				return errFaults
			}
		}
		return nil
	}
	return c
}

// clusterToCheck returns a client for the cluster of this machine's control node, or else
// for the one in the settings.
func (a *app) clusterToCheck(ctx context.Context) (*api.Client, error) {
	daemon := admin.NewClient(dataDirs[0])
	if about, err := daemon.About(ctx); err == nil && about.Member {
		return daemon.API()
	}
	return a.client()
}

func (a *app) showFindings(found []doctor.Finding) {
	for _, f := range found {
		fmt.Fprintf(a.stdout, "%-8s %s: %s\n", f.Severity, f.Check, printable(f.Detail))
		if f.Remedy != "" {
			fmt.Fprintf(a.stdout, "         %s\n", printable(f.Remedy))
		}
	}
}
