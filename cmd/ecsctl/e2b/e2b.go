// Package e2b implements `ecsctl e2b`.
package e2b

import (
	"encoding/hex"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
)

// Command is `ecsctl e2b`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("e2b", "Use the cluster with the clients of E2B", &cobra.Command{
		Use: "env", Short: "Print the variables that point E2B's SDK at the cluster", Args: cli.NoArgs,
		Long: "Print the variables that point E2B's SDK at the cluster, as commands for a shell.\n\n" +
			"E2B_API_KEY contains your key and its secret. The SDK uses only one address, so it gets the\n" +
			"first endpoint; choose a load balancer with --endpoint if you have one.\n\n" +
			"If the cluster has its own CA, SSL_CERT_FILE names a copy of the certificates that you trust,\n" +
			"with that CA added. The copy is stored beside your contexts.",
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
	if _, _, isLogin := access.SplitPersonKey(key); isLogin {
		e.Say("E2B_API_KEY has a short-lived credential, which the SDK does not renew: repeat this command when it expires")
	}
	endpoint := strings.TrimRight(urls[0], "/")
	address, err := url.Parse(endpoint)
	if err != nil || address.Host == "" {
		return cli.Usagef("the first endpoint must be a URL, such as https://ecs.example.com:8448")
	}
	vars := [][2]string{
		{"E2B_API_URL", endpoint}, {"E2B_SANDBOX_URL", endpoint}, {"E2B_DOMAIN", address.Host},
		{"E2B_API_KEY", "e2b_" + hex.EncodeToString([]byte(key+":"+secret))},
		// Over HTTP/2, Node.js fails calls during a large upload, and a load balancer may choose HTTP/2. Over HTTP/1.1 each
		// command needs a connection, and the SDK's default of 200 is below the limit of a key.
		{"E2B_HTTP_VERSION", e.Vars.Pick("", "E2B_HTTP_VERSION", "1.1")},
		{"E2B_ENVD_RPC_CONNECTIONS", e.Vars.Pick("", "E2B_ENVD_RPC_CONNECTIONS", "4096")},
	}
	if roots != nil && address.Scheme == "https" {
		file, err := filepath.Abs(e.Target.CAFile())
		if err != nil {
			return err
		}
		if other := e.Vars.Get("NODE_EXTRA_CA_CERTS"); other != "" && other != file {
			e.Say("NODE_EXTRA_CA_CERTS stays %s. If that is for another cluster, unset the variable and repeat this command. "+
				"Otherwise make sure that the file also contains this cluster's CA, which is in %s", other, file)
		} else {
			vars = append(vars, [2]string{"NODE_EXTRA_CA_CERTS", file})
		}
		if bundle, err := writeBundle(e.Vars, file); err != nil {
			e.Say("Python will not trust the cluster, because no file for %s could be written: %v", bundleVariable, err)
		} else {
			vars = append(vars, [2]string{bundleVariable, bundle})
		}
	}
	var text strings.Builder
	for _, v := range vars {
		fmt.Fprintf(&text, "export %s=%s\n", v[0], shellescape.Quote(v[1]))
	}
	_, err = fmt.Fprint(e.Stdout, text.String())
	return err
}
