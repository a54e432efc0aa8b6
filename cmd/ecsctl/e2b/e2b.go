// Package e2b implements `ecsctl e2b`.
package e2b

import (
	"encoding/hex"
	"fmt"
	"net/url"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
)

// Command is `ecsctl e2b`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("e2b", "Use the cluster with the clients of E2B", &cobra.Command{
		Use: "env", Short: "Print the variables that point E2B's SDK at the cluster", Args: cli.NoArgs,
		Long: "Print the variables that point E2B's SDK at the cluster, as commands for a shell.\n\n" +
			"E2B_API_KEY contains your key and its secret. The SDK uses only one address, so it gets the\n" +
			"first endpoint; choose a load balancer with --endpoint if you have one.",
		Example: `  eval "$(ecsctl e2b env)"`,
		RunE:    func(*cobra.Command, []string) error { return printEnv(e) },
	})
}

func printEnv(e *cli.Env) error {
	client, err := e.Target.Client() // it checks the endpoints
	if err != nil {
		return err
	}
	client.Close()
	urls, key, secret, roots, err := e.Target.Access()
	if err != nil {
		return err
	}
	endpoint := strings.TrimRight(urls[0], "/")
	address, err := url.Parse(endpoint)
	if err != nil || address.Host == "" {
		return cli.Usagef("the first endpoint must be a URL, such as https://ecs.example.com:8448")
	}
	var text strings.Builder
	for _, v := range [][2]string{
		{"E2B_API_URL", endpoint}, {"E2B_SANDBOX_URL", endpoint}, {"E2B_DOMAIN", address.Host},
		{"E2B_API_KEY", "e2b_" + hex.EncodeToString([]byte(key+":"+secret))},
	} {
		fmt.Fprintf(&text, "export %s=%s\n", v[0], shellescape.Quote(v[1]))
	}
	if roots != nil && address.Scheme == "https" {
		e.Say("the SDK must trust the cluster's authority too: for Node.js, set NODE_EXTRA_CA_CERTS to a file with its certificate")
	}
	_, err = fmt.Fprint(e.Stdout, text.String())
	return err
}
