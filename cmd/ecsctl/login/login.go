// Package login is `ecsctl login`, which trades an ID token for a short-lived credential.
package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/terminal"
	"ecs/cmd/ecsctl/internal/tokensource"
	"ecs/proto/api"
)

type options struct {
	from, audience, rule, name string
	asJSON                     *bool
}

// Command is `ecsctl login`.
func Command(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "login", Args: refuseArgs,
		Short: "Log in with your company's account or a CI job's ID token, instead of an API key",
		Long: "Trade an ID token for a short-lived credential, and save that as the current context. An admin must have\n" +
			"allowed it with `ecsctl access allow`. Other commands renew the credential from the same source, unless\n" +
			"that was stdin. For a registry of images, use `ecsctl images login`.",
		Example: "  ecsctl login --endpoint https://ecs.example.com\n" +
			"  ecsctl login --endpoint https://ecs.example.com --from file:/var/run/secrets/token --rule builds"}
	o := options{asJSON: c.Flags().Bool("json", false, "print the credential and its secret as JSON, and save no context")}
	flags := c.Flags()
	flags.StringVar(&o.from, "from", "", "`SOURCE` of the token: gcloud, github, stdin, env:NAME or file:PATH "+
		"(default: the context's last source, env:ECS_ID_TOKEN if that is set, github in GitHub Actions, or else gcloud)")
	flags.StringVar(&o.audience, "audience", "", "`AUDIENCE` to request from GitHub (default: the first endpoint), "+
		"or from gcloud for a service account")
	flags.StringVar(&o.rule, "rule", "", "`NAME` of the access rule to use, if several match your token")
	flags.StringVar(&o.name, "name", "", "`NAME` of the context to save (default: login-HOST)")
	c.RunE = func(c *cobra.Command, _ []string) error { return logIn(c.Context(), e, o) }
	return c
}

// refuseArgs does not quote the argument, because it may be the token.
func refuseArgs(_ *cobra.Command, args []string) error {
	if len(args) > 0 {
		return cli.Usagef("login takes no arguments: name the cluster with --endpoint, and the token's source with --from")
	}
	return nil
}

func logIn(ctx context.Context, e *cli.Env, o options) error {
	urls, roots, err := e.Target.Cluster()
	if err != nil {
		return err
	}
	address, err := url.Parse(append(urls, "")[0])
	if err != nil || address.Host == "" {
		return cli.Usagef("the first endpoint must be a URL, such as https://ecs.example.com")
	}
	if name, last := e.Target.LastLogin(); last != nil {
		o.name = cmp.Or(o.name, name)
		if o.from == "" {
			o.from, o.audience, o.rule = last.From, cmp.Or(o.audience, last.Audience), cmp.Or(o.rule, last.Rule)
		}
	}
	from, err := chooseSource(ctx, e, o, urls[0])
	if err != nil {
		return err
	}
	got, err := cli.LogIn(ctx, urls, roots, from, o.rule)
	if err != nil {
		return explain(err)
	}
	if *o.asJSON {
		return cli.PrintJSON(e.Stdout, got)
	}
	name := cmp.Or(o.name, "login-"+address.Hostname())
	if err := save(e, name, cli.Context{Endpoints: urls}.WithCredential(from, got)); err != nil {
		return err
	}
	e.Say("logged in as %s, in the team %s with the role %s (rule %s)",
		cli.Cell(got.Person), cli.Cell(got.Team), cli.Cell(got.Role), cli.Cell(got.Rule))
	afterwards := "commands renew it from " + cli.Cell(from.From)
	if from.From == tokensource.Stdin {
		afterwards = "then you must log in again"
	}
	e.Say("the current context is %s; its credential lasts until %s, and %s",
		cli.Cell(name), got.ExpiresAt.Local().Format(time.DateTime+" MST"), afterwards)
	if e.Vars.Get("ECS_KEY") != "" || e.Vars.Pick("", "ECS_CONTEXT", name) != name {
		e.Say("warning: ECS_KEY or ECS_CONTEXT is set and overrides this context: unset ECS_KEY ECS_SECRET ECS_CONTEXT")
	}
	return nil
}

func chooseSource(ctx context.Context, e *cli.Env, o options, endpoint string) (tokensource.Source, error) {
	from, err := tokensource.Choose(o.from, e.Vars.Get)
	if err != nil {
		return tokensource.Source{}, cli.Usagef("%w", err)
	}
	source := tokensource.Source{From: from, Audience: o.audience, Getenv: e.Vars.Get}
	switch {
	case from == tokensource.GitHub:
		// GitHub's default audience is the same for all services, which could then use each other's tokens.
		source.Audience = cmp.Or(o.audience, endpoint)
	case from != tokensource.Gcloud && o.audience != "":
		return source, cli.Usagef("--audience works only with gcloud and github; the token from %s already has one", from)
	case from == tokensource.Stdin:
		e.Say("reading the token from standard input")
		source.Stdin = terminal.Reader(ctx, e.Stdin)
	}
	return source, nil
}

func explain(err error) error {
	p, isProblem := errors.AsType[*api.Problem](err)
	switch {
	case !isProblem:
		return err
	case p.Code == api.CodeForbidden: // the problem's title speaks of a key
		return errors.New("log in: " + p.Detail)
	case p.Code == api.CodeUnauthorized: // a cluster that lacks the route asks for a key
		return errors.New("the cluster is too old for `ecsctl login`; use an API key until it is upgraded")
	}
	return fmt.Errorf("log in: %w", err)
}

// save makes a context the current one. It never replaces a context with an ordinary key, whose secret may exist
// nowhere else. A login through some of a context's endpoints keeps the others.
func save(e *cli.Env, name string, made cli.Context) (err error) {
	if file := e.Target.CAFile(); file != "" {
		if made.CACert, err = filepath.Abs(file); err != nil {
			return err
		}
	}
	return cli.ChangeContexts(e.Vars, func(f *cli.Contexts) error {
		old, exists := f.Contexts[name]
		if exists && old.Login == nil {
			return fmt.Errorf("the context %s has an API key, which would be lost: choose another with --name", name)
		}
		if old.HasEndpoints(strings.Join(made.Endpoints, ",")) {
			made.Endpoints = old.Endpoints
		}
		f.Contexts[name], f.Current = made, name
		return nil
	})
}
