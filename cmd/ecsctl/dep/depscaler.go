package dep

import (
	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/cluster"
	"ecs/internal/daemon/admin"
	"ecs/ops/gce"
)

func depScaler(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "scaler", Short: "Create and remove machines of this cluster as needed (runs on control instances)", Args: cli.NoArgs,
		Long: "Keep the number of machines that `ecsctl dep scale` has set, and replace lost ones. The unit\n" +
			"ecs-scaler.service runs this command on each control instance on Google Compute Engine, as root.\n" +
			"Only the one beside the leading control node acts.",
		Example: "  ecsctl dep scaler"}
	c.RunE = func(c *cobra.Command, _ []string) error {
		d, err := gce.Here(c.Context())
		if err != nil {
			return err
		}
		clients, err := gce.NewClients(c.Context())
		if err != nil {
			return err
		}
		fleet, err := admin.NewClient(cluster.DataDirs[0]).API()
		if err != nil {
			return err
		}
		defer fleet.Close()
		return gce.NewScaler(gce.New(clients, d, e.Progress), fleet).Run(c.Context())
	}
	return c
}
