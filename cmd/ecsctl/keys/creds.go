package keys

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/pki/clusterfiles"
)

// Creds is `ecsctl creds`.
func Creds(e *cli.Env) *cobra.Command {
	const most = 1000
	return &cobra.Command{
		Use:     "creds [NUMBER]",
		Short:   "Create API keys: print key:secret lines and append the hashes to ./.htpasswd",
		Example: "  ecsctl creds 2",
		RunE: func(_ *cobra.Command, args []string) error {
			number := 5
			if len(args) > 1 {
				return cli.Usagef("want only one argument, the number of keys")
			}
			if len(args) == 1 {
				n, err := strconv.Atoi(args[0])
				if err != nil || n < 1 || n > most {
					return cli.Usagef("%q: want a number of keys from 1 to %d", args[0], most)
				}
				number = n
			}
			keys := make([]clusterfiles.Credentials, number)
			for i := range keys {
				keys[i] = clusterfiles.NewCredentials()
			}
			if err := clusterfiles.AppendHtpasswd(".htpasswd", keys...); err != nil {
				return err
			}
			for _, k := range keys {
				fmt.Fprintln(e.Stdout, k)
			}
			return nil
		},
	}
}
