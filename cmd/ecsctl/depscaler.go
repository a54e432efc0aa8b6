package main

import (
	"github.com/spf13/cobra"

	"ecs/internal/daemon/admin"
	"ecs/ops/gce"
)

func (a *app) depScaler() *cobra.Command {
	c := &cobra.Command{Use: "scaler", Short: "Create and remove machines of this cluster as needed (runs on control instances)", Args: none,
		Long: "Keep the number of machines that `ecsctl dep scale` has set, and replace lost ones. The unit\n" +
			"ecs-scaler.service runs this command on each control instance on Google Compute Engine, as root.\n" +
			"Only the one beside the leading control node acts."}
	c.RunE = func(c *cobra.Command, _ []string) error {
		d, err := gce.Here(c.Context())
		if err != nil {
			return err
		}
		clients, err := gce.NewClients(c.Context())
		if err != nil {
			return err
		}
		fleet, err := admin.NewClient(dataDirs[0]).API()
		if err != nil {
			return err
		}
		defer fleet.Close()
		return gce.NewScaler(gce.New(clients, d, a.progress), fleet).Run(c.Context())
	}
	return c
}
