package run

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/distribution/reference"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/dockerlogin"
	"ecs/proto/api"
)

// imageFlags are the flags of run that say how a node gets the image.
type imageFlags struct {
	pull, registryUser string
	withLogin          bool
}

// addTo sets the pull policy and the credentials of a request.
func (f *imageFlags) addTo(ctx context.Context, r *api.TaskRequest, e *cli.Env) error {
	switch f.pull {
	case "", api.PullMissing: // not sent, because clusters of earlier versions refuse the member
	case api.PullAlways, api.PullNever:
		r.Pull = f.pull
	default:
		return fmt.Errorf("--pull %q: want always, missing or never", f.pull)
	}
	switch {
	case f.withLogin && f.registryUser != "":
		return errors.New("--with-registry-auth and --registry-user both set the credentials for the registry: leave out one of them")
	case f.registryUser != "":
		r.RegistryAuth = &api.RegistryAuth{Username: f.registryUser, Password: e.Vars.Get("ECS_REGISTRY_PASSWORD")}
		if r.RegistryAuth.Password == "" {
			return errors.New("--registry-user needs the password in ECS_REGISTRY_PASSWORD: set it, or use --with-registry-auth after `docker login`")
		}
	case f.withLogin && !strings.HasPrefix(r.Image, api.StoredImagePrefix):
		return addLogin(ctx, r, e)
	}
	return nil
}

// addLogin adds the user's login for the registry of the request's image. Without a login the
// task has no credentials, as in Swarm, so that scripts can use the flag for public images too.
func addLogin(ctx context.Context, r *api.TaskRequest, e *cli.Env) error {
	registry, err := registryOf(ctx, r.Image, e)
	if err == nil {
		r.RegistryAuth, err = dockerlogin.Await(ctx, e.Vars.Get("DOCKER_CONFIG"), registry)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return fmt.Errorf("--with-registry-auth: %w", err)
	case r.RegistryAuth == nil:
		e.Say("you are not logged in to %s, so the task has no credentials of its own; for a private image run `docker login %[1]s`", cli.Printable(registry))
	}
	return nil
}

// registryOf returns the registry that the agents ask for an image. It never guesses the registry
// of a short name, because a wrong guess would send one registry the login of another.
func registryOf(ctx context.Context, image string, e *cli.Env) (string, error) {
	named, err := reference.ParseNormalizedNamed(image)
	if err != nil { // the text is not shown, because it may contain a password
		return "", errors.New("the image's name is not an image reference: write REGISTRY/NAME:TAG in lower case, without a user or password")
	}
	registry := reference.Domain(named)
	if registry != dockerlogin.Hub || strings.HasPrefix(image, registry+"/") || strings.HasPrefix(image, "index."+registry+"/") {
		return registry, nil
	}
	client, err := e.Target.Client()
	if err != nil {
		return "", err
	}
	defer client.Close()
	nodes, err := client.Nodes(ctx)
	if p := (*api.Problem)(nil); err != nil && (!errors.As(err, &p) || p.Code != api.CodeForbidden) {
		return "", fmt.Errorf("ask for the default registry: %w", err)
	}
	if registry = defaultRegistry(nodes); registry == "" {
		return "", fmt.Errorf("the name %s has no registry, and the cluster does not tell this key which one is its default: write docker.io/%[1]s for Docker Hub, or REGISTRY/%[1]s", image)
	}
	return registry, nil
}

// defaultRegistry returns the host of the default registry if all nodes name the same one, and
// otherwise "".
func defaultRegistry(nodes []api.Node) (registry string) {
	for _, n := range nodes {
		if n.Status == "left" {
			continue
		}
		host, _, _ := strings.Cut(n.Attributes[api.AttributeDefaultRegistry], "/")
		if host == "" || registry != "" && host != registry {
			return ""
		}
		registry = host
	}
	return registry
}
