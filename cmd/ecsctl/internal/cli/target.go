package cli

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"os"

	"github.com/spf13/pflag"

	"ecs/internal/text/textfile"
	"ecs/proto/api"
)

// DefaultEndpoint is the control node on this machine.
const DefaultEndpoint = "http://127.0.0.1:8448"

// Target chooses the cluster that a command works with. Flags take precedence over environment
// variables, and those take precedence over the current context. A key alone replaces only the context's key.
type Target struct {
	// Endpoint, Key, Secret and CACert are the values of the global flags. They may be empty.
	Endpoint, Key, Secret, CACert string

	vars        Vars
	contextFlag string
	contextName string   // the name of the loaded context; empty if no context is used
	context     Context  // set by useContext
	whyUnused   string   // set by useContext if it uses no context for the given endpoint
	renewal     *renewal // set by Access if it returns a credential from `ecsctl login`
}

func (t *Target) declare(flags *pflag.FlagSet) {
	flags.StringVar(&t.contextFlag, "context", "", "use the context `NAME` (ECS_CONTEXT; see ecsctl context --help)")
	flags.StringVar(&t.Endpoint, "endpoint", "", "`URLS` of control nodes, separated by commas (ECS_ENDPOINT; default "+DefaultEndpoint+")")
	flags.StringVar(&t.Key, "api-key", "", "API `KEY` (ECS_KEY)")
	flags.StringVar(&t.Secret, "api-secret", "", "`SECRET` of the API key (ECS_SECRET)")
	flags.StringVar(&t.CACert, "ca-cert", "", "`FILE` with the certificate of the CA that signed the service's certificate, PEM; default: the system's CAs (ECS_CA_CERT)")
}

// Access returns the cluster's URLs and the caller's credentials. roots is nil if the system's
// certificate authorities are to be used.
func (t *Target) Access() (urls []string, key, secret string, roots *x509.CertPool, err error) {
	if err := t.useContext(); err != nil {
		return nil, "", "", nil, err
	}
	key, secret = t.Given(t.Key, "ECS_KEY"), t.Given(t.Secret, "ECS_SECRET")
	isSaved := key == "" && secret == ""
	if isSaved {
		if key, secret, err = t.context.credentials(); err != nil {
			return nil, "", "", nil, fmt.Errorf("read the key of context %s: %w", t.contextName, err)
		}
	}
	if isSaved && t.whyUnused != "" {
		return nil, "", "", nil, Usagef("there is no API key for %s: %s; otherwise set ECS_KEY and ECS_SECRET, or use --api-key and --api-secret",
			shownEndpoints(t.Given(t.Endpoint, "ECS_ENDPOINT")), t.whyUnused)
	}
	if key == "" || secret == "" {
		return nil, "", "", nil, Usagef("an API key and its secret are required: choose a cluster with `ecsctl context use NAME`, set ECS_KEY and ECS_SECRET, or use --api-key and --api-secret (`ecsctl dev status` prints those of a dev cluster on this machine)")
	}
	if urls, roots, err = t.Cluster(); err != nil {
		return nil, "", "", nil, err
	}
	if isSaved && t.context.Login != nil {
		if t.renewal == nil {
			t.renewal = &renewal{vars: t.vars, name: t.contextName, urls: urls, roots: roots, saved: t.context}
		}
		key, secret = t.renewal.credentials(context.Background())
	}
	return urls, key, secret, roots, nil
}

// Cluster is like Access, for a command that needs no key.
func (t *Target) Cluster() (urls []string, roots *x509.CertPool, err error) {
	if err := t.useContext(); err != nil {
		return nil, nil, err
	}
	if file := t.CAFile(); file != "" {
		if roots, err = ReadRoots(file); err != nil {
			return nil, nil, err
		}
	}
	if len(t.context.Endpoints) > 0 && t.Given(t.Endpoint, "ECS_ENDPOINT") == "" {
		return t.context.Endpoints, roots, nil
	}
	return t.Endpoints(), roots, nil
}

// LastLogin returns the name of the context that Cluster has used, and its Login, which may be nil.
func (t *Target) LastLogin() (name string, _ *Login) { return t.contextName, t.context.Login }

// ContextName returns the name of the context that Cluster has used, or "".
func (t *Target) ContextName() string { return t.contextName }

// CAFile returns the file from which Access has read the authorities, or "".
func (t *Target) CAFile() string { return cmp.Or(t.Given(t.CACert, "ECS_CA_CERT"), t.context.CACert) }

// Client returns a client for the cluster. The caller closes it.
func (t *Target) Client(options ...api.Option) (*api.Client, error) {
	urls, key, secret, roots, err := t.Access()
	if err != nil {
		return nil, err
	}
	if roots != nil {
		options = append(options, api.WithRoots(roots))
	}
	if t.renewal != nil {
		options = append(options, api.WithCredentials(t.renewal.credentials))
	}
	c, err := api.New(urls, key, secret, options...)
	if err != nil {
		return nil, Usagef("%w", err)
	}
	return c, nil
}

// Endpoints returns the URLs in --endpoint or ECS_ENDPOINT, or the default. It ignores contexts.
func (t *Target) Endpoints() []string {
	return splitEndpoints(t.vars.Pick(t.Endpoint, "ECS_ENDPOINT", DefaultEndpoint))
}

// Given returns the value of a flag, or else of a variable. With --context it ignores the
// variable, which may belong to another cluster.
func (t *Target) Given(flag, variable string) string {
	if t.contextFlag != "" {
		return flag
	}
	return t.vars.Pick(flag, variable, "")
}

// useContext loads the chosen context. If a flag or a variable names the endpoint of another
// cluster, it loads none, so that the context's secret is never sent there.
func (t *Target) useContext() error {
	if t.contextName != "" {
		return nil
	}
	f, err := ReadContexts(t.vars)
	if err != nil {
		return err
	}
	name, endpoint := t.Given(t.contextFlag, "ECS_CONTEXT"), t.Given(t.Endpoint, "ECS_ENDPOINT")
	if name = cmp.Or(name, f.Current); name == "" && endpoint == "" {
		return nil
	}
	c, known := f.Contexts[name]
	if name != "" && !known {
		return Usagef("there is no context %s: `ecsctl context ls` lists them, and `ecsctl context use NAME` chooses one", name)
	}
	if name == "" || t.contextFlag == "" && !c.HasEndpoints(endpoint) {
		t.whyUnused = f.explainUnused(name, endpoint)
		return nil
	}
	if err := c.checkSpelling(); err != nil {
		return Usagef("context %s in %s: %w", name, contextsPath(t.vars), err)
	}
	t.context, t.contextName = c, name
	return nil
}

// ReadRoots reads the certificate authorities that may have signed the service's certificate.
func ReadRoots(file string) (*x509.CertPool, error) {
	text, err := ReadCertificates(file)
	if err != nil {
		return nil, fmt.Errorf("read the service's CA certificate: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s contains no PEM certificate", file)
	}
	return roots, nil
}

// ReadCertificates returns the text of a PEM file, without the byte-order mark that would hide its first certificate.
func ReadCertificates(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(textfile.NewReader(f))
}
