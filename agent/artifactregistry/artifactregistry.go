// Package artifactregistry pulls the images of chosen repositories of Google's Artifact Registry
// with the service account of the machine, for tasks that have no credentials of their own.
package artifactregistry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ecs/agent/images"
	"ecs/agent/runtime"
	"ecs/internal/gce"
	"ecs/internal/task"
)

// tokenUser is the user name with which Artifact Registry takes an access token as the password.
const tokenUser = "oauth2accesstoken"

// Puller is what Wrap needs of *images.Images.
type Puller interface {
	images.Provider
	// RepositoryOf returns where Ensure would send the credentials for an image. Only the
	// puller can say that for certain, because it applies the default registry.
	RepositoryOf(image string) string
}

type provider struct {
	Puller
	repositories []gce.Repository
	logins       *logins
}

// Wrap returns a provider that adds the machine's access token to requests without credentials
// for images in the repositories. No other request makes it contact the metadata server.
func Wrap(puller Puller, repositories []gce.Repository) images.Provider {
	if len(repositories) == 0 {
		return puller
	}
	return &provider{Puller: puller, repositories: repositories, logins: newLogins(askMetadata)}
}

// Ensure implements images.Provider.
func (p *provider) Ensure(ctx context.Context, q images.Request) (runtime.Image, error) {
	name := p.RepositoryOf(q.Ref)
	at := slices.IndexFunc(p.repositories, func(r gce.Repository) bool { return r.Holds(name) })
	if at < 0 || q.Auth != nil && q.Auth.Username != "" && q.Auth.Password != "" {
		return p.Puller.Ensure(ctx, q)
	}
	first, err := p.logins.get(ctx)
	if err != nil {
		return p.withoutLogin(ctx, q, err)
	}
	image, err := p.withLogin(ctx, q, p.repositories[at], first)
	if err == nil || ctx.Err() != nil || first.valid() {
		return image, err
	}
	// The metadata server replaces a token only in its last minutes, so a long pull can outlast
	// even the newest one. Its successor is good for nearly an hour.
	next, err := p.logins.get(ctx)
	if err != nil {
		return p.withoutLogin(ctx, q, err)
	}
	return p.withLogin(ctx, q, p.repositories[at], next)
}

func (p *provider) withLogin(ctx context.Context, q images.Request, from gce.Repository, l login) (runtime.Image, error) {
	q.Auth = &task.RegistryAuth{Username: tokenUser, Password: l.token}
	image, err := p.Puller.Ensure(ctx, q)
	var f *runtime.Failure
	if err = hide(err, l.token); errors.As(err, &f) && f.Outcome == task.ImageDenied {
		return image, &runtime.Failure{Outcome: f.Outcome, Err: f.Err,
			Reason: fmt.Sprintf("Artifact Registry denies this node's service account access to image %s; the operator can check that the repository "+
				"exists and that the machine has the access scope cloud-platform, and grant the role with `%s`", q.Ref, from.GrantCommand(l.account))}
	}
	return image, err
}

// withoutLogin lets local and public images run although the metadata server has failed.
func (p *provider) withoutLogin(ctx context.Context, q images.Request, why error) (runtime.Image, error) {
	image, err := p.Puller.Ensure(ctx, q)
	if f, ok := errors.AsType[*runtime.Failure](err); ok && f.Outcome == task.ImageNotFound { // Private images look like missing ones.
		return image, &runtime.Failure{Outcome: task.ImageUnavailable, Err: why,
			Reason: fmt.Sprintf("this node got no access token for image %s from its metadata server; try again later, "+
				"or have the operator check that the machine has a service account and can reach that server", q.Ref)}
	}
	return image, err
}

// hide removes a token from an error, in case the registry or the engine has quoted it.
func hide(err error, token string) error {
	// Foreign texts are shortened, so only the beginning of the token may be there.
	start := token[:min(len(token), 16)]
	if err == nil || !strings.Contains(err.Error(), start) {
		return err
	}
	cut := func(text string) string { text, _, _ = strings.Cut(text, start); return text }
	if f, ok := errors.AsType[*runtime.Failure](err); ok {
		return &runtime.Failure{Outcome: f.Outcome, Blame: f.Blame, Reason: cut(f.Reason), Err: hide(f.Err, token)}
	}
	return errors.New(cut(err.Error()) + "(the access token)")
}
