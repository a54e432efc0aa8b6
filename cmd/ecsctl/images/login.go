package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/dockerlogin"
	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/internal/lazy"
	"ecs/proto/api"
)

// maxPassword only keeps a wrong file out of the memory. The cluster has its own limit.
const maxPassword = 1 << 20

// shortLived matches the user names that go with the temporary tokens of Google's and Amazon's registries.
// Google's credential helper puts its version into the name.
var shortLived = lazy.Regexp(`^(oauth2accesstoken|_dcgcloud_token|_dcgcr(_.*)?_token|AWS)$`)

// loginOptions are the argument and the flags of images login.
type loginOptions struct {
	registry, user                 string
	fromStdin, fromDocker, noCheck bool
}

func imagesLogin(e *cli.Env) *cobra.Command {
	o := new(loginOptions)
	c := &cobra.Command{Use: "login REGISTRY", Short: "Store your team's credentials for a registry in the cluster", Args: oneRegistry(&o.registry),
		Long: `Store credentials for a registry in the cluster; docker.io is Docker Hub. The tasks, sandboxes
and warm containers of your team, or of your key if it has no team, then use them unless they
bring their own. Nobody can read the credentials back. Prefer a token that can only pull.

Without flags, the command asks for the user name and the password. It checks them from this
machine, and stores nothing if the registry refuses them.`,
		Example: `  ecsctl images login ghcr.io
  echo "$TOKEN" | ecsctl images login ghcr.io -u robot --password-stdin
  ecsctl images login docker.io --from-docker`}
	c.Flags().StringVarP(&o.user, "username", "u", "", "the `USER` of the registry")
	c.Flags().BoolVar(&o.fromStdin, "password-stdin", false, "read the password or token from stdin")
	c.Flags().BoolVar(&o.fromDocker, "from-docker", false, "use the credentials that docker login has stored on this machine")
	c.Flags().BoolVar(&o.noCheck, "no-check", false, "do not check the credentials, for a registry that only the nodes can reach")
	c.Flags().StringP("password", "p", "", "")
	c.Flags().Lookup("password").Hidden = true
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		switch {
		case c.Flags().Changed("password"):
			return cli.Usagef("other users of this machine can see a password in a flag: use --password-stdin")
		case o.fromDocker && (o.fromStdin || o.user != ""):
			return cli.Usagef("--from-docker takes the place of --username and --password-stdin: leave those out")
		case o.fromStdin && o.user == "":
			return cli.Usagef("--password-stdin needs the user name: add --username USER")
		case !o.fromDocker && !o.fromStdin && terminal.Of(e.Stdin) == nil:
			return cli.Usagef("there is no terminal to ask for the password: use --username with --password-stdin, or --from-docker")
		}
		return nil
	}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.Login, error) {
		auth, err := o.credentials(ctx, e)
		if err != nil {
			return nil, err
		}
		warning := ""
		if !o.noCheck {
			if warning, err = checkLogin(ctx, o.registry, *auth); err != nil {
				return nil, err
			}
		}
		login, err := client.StoreLogin(ctx, o.registry, *auth)
		if err != nil {
			return nil, fmt.Errorf("store the credentials for %s: %w", o.registry, explained(err))
		}
		if shortLived().MatchString(auth.Username) {
			e.Say("warning: a token of this kind expires within hours, and the cluster cannot renew it")
		}
		if warning != "" {
			e.Say("warning: %s", warning)
		}
		return login, nil
	}, func(login *api.Login) error {
		return e.Done(fmt.Sprintf("stored the credentials for %s; the tasks of %s use them from now on", cli.Cell(login.Registry), cli.Cell(login.Owner)))
	})
}

func (o *loginOptions) credentials(ctx context.Context, e *cli.Env) (auth *api.RegistryAuth, err error) {
	auth = &api.RegistryAuth{Username: o.user}
	switch {
	case o.fromDocker:
		if auth, err = dockerlogin.Await(ctx, e.Vars.Get("DOCKER_CONFIG"), o.registry); err == nil && auth == nil {
			err = fmt.Errorf("your Docker is not logged in to %s: run `docker login %[1]s`, or leave out --from-docker", o.registry)
		}
	case o.fromStdin:
		auth.Password, err = readPassword(terminal.Reader(ctx, e.Stdin))
	default:
		auth.Username, auth.Password, err = terminal.AskLogin(ctx, e.Stdin, e.Stderr, o.user)
	}
	if err == nil && (auth.Username == "" || auth.Password == "") {
		err = errors.New("the user name or the password is empty, so no credentials were stored")
	}
	return auth, err
}

// readPassword drops what editors and shells add to a text. It keeps inner line breaks, which a key in JSON has.
func readPassword(from io.Reader) (string, error) {
	text, err := io.ReadAll(io.LimitReader(transform.NewReader(from, unicode.BOMOverride(transform.Nop)), maxPassword+1))
	if len(text) > maxPassword {
		return "", fmt.Errorf("stdin has more than %s, which is too much for a password", cli.BytesText(maxPassword))
	}
	// The JSON encoder silently replaces invalid UTF-8, and zero bytes suggest UTF-16 without a byte order mark.
	// In both cases the cluster would store a wrong password.
	if err == nil && (!utf8.Valid(text) || slices.Contains(text, 0)) {
		return "", errors.New("the password on stdin is not UTF-8 text, so no credentials were stored: convert it to UTF-8 and try again")
	}
	return strings.TrimRight(string(text), "\r\n"), err
}

// oneRegistry requires one argument, and stores the registry that it names.
func oneRegistry(registry *string) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) (err error) {
		if err = cli.ExactlyOne("a registry such as ghcr.io or docker.io")(c, args); err == nil {
			*registry, err = registryHost(args[0])
		}
		return err
	}
}

func imagesLogout(e *cli.Env) *cobra.Command {
	var registry string
	c := &cobra.Command{Use: "logout REGISTRY", Short: "Remove your team's credentials for a registry from the cluster", Args: oneRegistry(&registry),
		Example: "  ecsctl images logout ghcr.io"}
	owner := ownerFlag(c, "remove the credentials of", "admin")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, _ []string) error {
		if err := client.RemoveLogin(ctx, registry, *owner); err != nil {
			return fmt.Errorf("remove the credentials for %s: %w", registry, cli.WithListHint(explained(err), "`ecsctl images logins` lists them"))
		}
		return e.Done("removed the credentials for " + registry)
	})
}

func imagesLogins(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "logins", Short: "List the registries for which your team has stored credentials", Args: cli.NoArgs,
		Example: "  ecsctl images logins"}
	owner := ownerFlag(c, "list the credentials of", "admin")
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.LoginList, error) {
		list, err := client.Logins(ctx, *owner)
		if err != nil {
			return nil, fmt.Errorf("list registry credentials: %w", explained(err))
		}
		return list, nil
	}, func(list *api.LoginList) error {
		t := cli.NewTable("REGISTRY", "OWNER", "AGE", "STORED BY")
		for _, l := range list.Logins {
			t.Add(l.Registry, l.Owner, cli.Age(l.CreatedAt, time.Now()), l.CreatedBy)
		}
		return t.Print(e.Stdout)
	})
}
