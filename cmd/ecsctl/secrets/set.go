package secrets

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/internal/task/secretform"
	"ecs/proto/api"
)

const notInArguments = "the value cannot be an argument, because other users of this machine and the shell's history would see it: " +
	"give only the name, and type the value at the prompt, pipe it to stdin, or use --file"

// setOptions are the flags of secrets set.
type setOptions struct {
	request api.SecretRequest
	file    string
	hosts   []string
	// headers and users are lists only so that a second value can be refused.
	headers, users []string
}

func set(e *cli.Env) *cobra.Command {
	o := new(setOptions)
	c := &cobra.Command{Use: "set NAME", Short: "Store a secret for your team, or replace its value", Args: oneName, ValidArgsFunction: cli.CompleteSecrets(e),
		Long: `Store a secret for your team, or for your key if it has no team. Tasks name it with --secret NAME,
and get it as a variable. No command prints it, but every key of the team can run a task that does.

With --host, the value enters no container. The node adds it to the task's HTTPS requests to
these hosts, and the variable has only a placeholder. A new value without --host keeps the hosts,
if the same API key has set them.

On a terminal, the command asks for the value. Otherwise it reads stdin, or --file. The value is
text of up to 64KiB. A single line loses its line ending, and several lines stay as they are.`,
		Example: `  ecsctl secrets set API_TOKEN
  ecsctl secrets set DEPLOY_KEY --file deploy.pem
  echo "$KEY" | ecsctl secrets set OPENAI_API_KEY --host api.openai.com --header 'Authorization: Bearer {}'
  gh auth token | ecsctl secrets set GITHUB_TOKEN --host github.com --basic-user x-access-token`}
	flags := c.Flags()
	flags.StringVar(&o.file, "file", "", "read the value from `FILE`")
	flags.StringArrayVar(&o.hosts, "host", nil, "keep the value from programs, and add it to their HTTPS requests to `HOST`; repeat it, or use commas or @FILE")
	flags.StringArrayVar(&o.headers, "header", nil,
		"with --host, the `HEADER` to add, with {} in the place of the value, such as 'Authorization: Bearer {}'")
	flags.StringArrayVar(&o.users, "basic-user", nil,
		"with --host, send the value as the password of `USER` with Basic authentication, as git and pip need it")
	for _, name := range []string{"value", "body", "from-literal"} { // gh and kubectl have such flags
		flags.String(name, "", "")
		flags.Lookup(name).Hidden = true
	}
	c.PreRunE = func(*cobra.Command, []string) error { return o.check(flags.Changed) }
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (secret *api.Secret, err error) {
		if o.request.Value, err = o.value(ctx, e, client, args[0]); err == nil {
			secret, err = client.SetSecret(ctx, args[0], o.request)
		}
		if err != nil {
			return nil, fmt.Errorf("store the secret %s: %w", args[0], explained(err))
		}
		if v := o.request.Value; !strings.ContainsAny(v, "\r\n") && strings.TrimSpace(v) != v {
			e.Say("warning: the value begins or ends with white space, which was stored too")
		}
		return secret, nil
	}, func(s *api.Secret) error { return e.Done(cli.Printable(summary(s, len(o.request.Hosts) > 0))) })
}

// oneName requires the name of a secret. Its errors repeat no argument, because that may be the value.
func oneName(c *cobra.Command, args []string) error {
	if len(args) > 1 || len(args) == 1 && strings.Contains(args[0], "=") {
		return cli.Usagef(notInArguments)
	}
	if err := cli.ExactlyOne("the name of the secret")(c, args); err != nil {
		return err
	}
	if err := secretform.CheckName(args[0]); err != nil {
		return cli.Usagef("the name %w", err)
	}
	return nil
}

// check reads the hosts, and applies the cluster's own checks to the flags, so that nobody types a value in vain.
func (o *setOptions) check(given func(flag string) bool) (err error) {
	r := &o.request
	if r.Hosts, err = cli.ReadHosts(o.hosts...); err != nil {
		return cli.Usagef("--host: %w", err)
	}
	if r.Header, err = onlyValue("header", o.headers); err != nil {
		return err
	}
	if r.BasicUser, err = onlyValue("basic-user", o.users); err != nil {
		return err
	}
	switch {
	case given("value") || given("body") || given("from-literal"):
		return cli.Usagef(notInArguments)
	case given("file") && o.file == "":
		return cli.Usagef("--file: the name of the file is empty")
	case given("host") && len(r.Hosts) == 0: // an unset variable in a script must not make the secret readable
		return cli.Usagef("--host: the host is empty; name one such as api.example.com")
	case r.Header != "" && r.BasicUser != "":
		return cli.Usagef("--basic-user sets the header Authorization itself: leave out --header or --basic-user")
	case len(r.Hosts) > 0 && r.Header+r.BasicUser == "":
		return cli.Usagef("--host needs to know how the host expects the secret: add --header 'Authorization: Bearer {}' or --basic-user USER")
	case len(r.Hosts) == 0 && (given("header") || given("basic-user")):
		return cli.Usagef("--header and --basic-user need the hosts that may get the secret: add --host HOST")
	}
	for _, host := range r.Hosts {
		if _, err := secretform.ParseHost(host); err != nil {
			return cli.Usagef("--host: %w", err)
		}
	}
	if _, err := secretform.ParseHeader(r.Header); err != nil {
		return cli.Usagef("--header: %w", err)
	}
	if err := secretform.CheckUser(r.BasicUser); err != nil {
		return cli.Usagef("--basic-user: %w", err)
	}
	return nil
}

// onlyValue returns the value of a flag that says how a secret is sent, or "" if the flag is not given.
func onlyValue(flag string, values []string) (string, error) {
	if len(slices.Compact(values)) > 1 {
		return "", cli.Usagef("--%s is given more than once, but a secret is sent in one header: store a secret "+
			"for each header that is secret, and let the program send the others", flag)
	}
	return cmp.Or(values...), nil
}

// value gets the value from the file, the prompt or stdin.
func (o *setOptions) value(ctx context.Context, e *cli.Env, client *api.Client, name string) (string, error) {
	switch {
	case o.file != "" && o.file != "-":
		return readFile(ctx, o.file)
	case terminal.Of(e.Stdin) == nil:
		return readValue(terminal.Reader(ctx, e.Stdin), "stdin")
	}
	if _, err := client.Secrets(ctx, ""); err != nil { // a wrong key or an old cluster is reported before the user types
		return "", err
	}
	typed, err := terminal.AskSecret(ctx, e.Stdin, e.Stderr, "Value of "+name+" (not shown): ")
	if err != nil {
		return "", err
	}
	return readValue(strings.NewReader(typed), "the prompt")
}

// summary says how tasks get a secret that has just been stored, and how to use it.
func summary(s *api.Secret, hostsGiven bool) string {
	text := fmt.Sprintf("stored the secret %s for %s\n", s.Name, s.Owner)
	if s.Version > 1 {
		text = fmt.Sprintf("replaced the secret %s of %s with version %d\n", s.Name, s.Owner, s.Version)
	}
	if len(s.Hosts) == 0 {
		use := s.Name
		if variable := strings.ReplaceAll(s.Name, "-", "_"); variable != s.Name { // a shell cannot read a variable with a hyphen
			use = strings.ToUpper(variable) + "=" + s.Name
		}
		text += "Tasks that name it get it as a variable, which their programs can read."
		if s.Version > 1 {
			text += " Running programs keep the old value."
		}
		return text + "\nUse it with: ecsctl run --secret " + use + " IMAGE"
	}
	if !hostsGiven {
		text += "It keeps its hosts; to let programs read it instead, remove it and store it again.\n"
	}
	return text + fmt.Sprintf("Programs cannot read it. Nodes add it to HTTPS requests to %s as the %s.\nUse it with: ecsctl run --secret %s --allow-host %s IMAGE",
		strings.Join(s.Hosts, ", "), sentAs(s), s.Name, strings.Join(s.Hosts, ","))
}
