package cli

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"time"

	"ecs/cmd/ecsctl/internal/tokensource"
	"ecs/proto/api"
)

const (
	// renewalPause is the least time between two attempts of one command to renew its credential.
	renewalPause = 10 * time.Second
	// renewalPatience is short, because the command's own request waits for the renewal.
	renewalPatience = 6 * time.Second
)

// Login says how `ecsctl login` got the key of a context, so that other commands can renew it. It has no token.
type Login struct {
	From      string    `yaml:"from"`
	Audience  string    `yaml:"audience,omitempty"`
	Rule      string    `yaml:"rule"`
	Person    string    `yaml:"person"`
	RenewAt   time.Time `yaml:"renew_at"`
	ExpiresAt time.Time `yaml:"expires_at"`
}

// WithCredential returns the context with a new credential, which is to be renewed after half of its life.
func (c Context) WithCredential(from tokensource.Source, got *api.Credential) Context {
	c.Key, c.Secret = got.Key, got.Secret
	c.Login = &Login{From: from.From, Audience: from.Audience, Rule: got.Rule, Person: got.Person,
		RenewAt: halfwayTo(got.ExpiresAt), ExpiresAt: got.ExpiresAt}
	return c
}

func halfwayTo(end time.Time) time.Time {
	return time.Now().Add(time.Until(end) / 2).UTC().Truncate(time.Second)
}

// LogIn gets a token, and trades it for a credential. rule and roots may be empty.
func LogIn(ctx context.Context, urls []string, roots *x509.CertPool, from tokensource.Source, rule string,
	options ...api.Option) (*api.Credential, error) {
	if roots != nil {
		options = append(options, api.WithRoots(roots))
	}
	client, err := api.New(urls, "", "", options...)
	if err != nil {
		return nil, Usagef("%w", err)
	}
	defer client.Close()
	token, err := from.Token(ctx)
	if err != nil {
		return nil, err
	}
	return client.LogIn(ctx, api.CredentialRequest{Token: token, Rule: rule})
}

// renewal keeps the credential of a context valid while a command runs. Its methods may be called concurrently.
type renewal struct {
	vars  Vars
	name  string // of the context
	urls  []string
	roots *x509.CertPool

	mu      sync.Mutex
	saved   Context
	triedAt time.Time
	failure error // of the last attempt
}

// credentials returns the key and its secret, after renewing them if that is due. If the renewal fails, it returns the
// old ones, which may still be valid.
func (r *renewal) credentials(ctx context.Context) (key, secret string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Now().After(r.saved.Login.RenewAt) && time.Since(r.triedAt) > renewalPause {
		r.failure = r.renew(ctx)
		r.triedAt = time.Now()
	}
	return r.saved.Key, r.saved.Secret
}

func (r *renewal) renew(ctx context.Context) error {
	old := r.saved.Login
	// Another process may have logged in again, which is the only way for a token from standard input.
	if f, err := ReadContexts(r.vars); err == nil {
		if c := f.Contexts[r.name]; c.Key == r.saved.Key && c.Login != nil && time.Now().Before(c.Login.RenewAt) {
			r.saved = c
			return nil
		}
	}
	isValid := time.Now().Before(old.ExpiresAt)
	if isValid { // The command need not wait long for a source that hangs.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, renewalPatience)
		defer cancel()
	}
	from := tokensource.Source{From: old.From, Audience: old.Audience, Getenv: r.vars.Get}
	got, err := LogIn(ctx, r.urls, r.roots, from, old.Rule, api.WithPatience(renewalPatience))
	if err == nil && got.Person != old.Person { // for example, somebody has chosen another account in gcloud
		err = fmt.Errorf("the token from %s is now that of %s, not of %s", old.From, got.Person, old.Person)
	}
	switch {
	case err == nil:
		return r.save(func(c Context) Context { return c.WithCredential(from, got) })
	case isValid: // The next commands do not wait for the same failure.
		later := *old
		later.RenewAt = halfwayTo(old.ExpiresAt)
		return errors.Join(err, r.save(func(c Context) Context {
			c.Login = &later
			return c
		}))
	}
	return err
}

// save changes this command's context, and the stored one unless another process has given that a new credential.
func (r *renewal) save(change func(Context) Context) error {
	old := r.saved
	r.saved = change(old)
	return ChangeContexts(r.vars, func(f *Contexts) error {
		if c := f.Contexts[r.name]; c.Key == old.Key && c.Secret == old.Secret {
			f.Contexts[r.name] = change(c)
		}
		return nil
	})
}

// remedy returns the advice for a credential that the cluster has refused.
func (r *renewal) remedy() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.failure != nil && r.saved.Login.From != tokensource.Stdin {
		return fmt.Sprintf("\n(it could not be renewed: %s)", Printable(r.failure.Error()))
	}
	return "\n(the context " + Cell(r.name) + " has a credential from `ecsctl login`: log in again)"
}
