package main

import (
	"context"
	"fmt"

	"github.com/spf13/pflag"

	"ecs/proto/api"
)

// imageFlags are the flags of run that say how a node gets the image.
type imageFlags struct{ pull, registryUser string }

func (f *imageFlags) declare(flags *pflag.FlagSet) {
	flags.StringVar(&f.registryUser, "registry-user", "", "`USER` of the image's registry; the password is read from ECS_REGISTRY_PASSWORD")
	flags.StringVar(&f.pull, "pull", "", "not supported yet; an image is pulled if it is missing")
}

// addTo sets the pull policy and the credentials of a request.
func (f *imageFlags) addTo(_ context.Context, r *api.TaskRequest, a *app) error {
	if f.registryUser != "" {
		r.RegistryAuth = &api.RegistryAuth{Username: f.registryUser, Password: a.env("ECS_REGISTRY_PASSWORD")}
	}
	if f.pull != "" && f.pull != "missing" {
		return fmt.Errorf("--pull %s is not supported yet", f.pull)
	}
	return nil
}
