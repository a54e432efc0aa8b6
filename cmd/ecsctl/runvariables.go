package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"ecs/proto/api"
)

// variableFlags are the flags of run that set the program's environment variables.
type variableFlags struct{ env, secretEnv, envFiles []string }

func (f *variableFlags) declare(flags *pflag.FlagSet) {
	flags.StringArrayVarP(&f.env, "env", "e", nil, "`NAME=value` for the program; NAME alone copies it from the environment")
	flags.StringArrayVar(&f.secretEnv, "secret-env", nil, "`NAME=value`, like --env, but stored encrypted and never shown")
	flags.StringArrayVar(&f.envFiles, "env-file", nil, "`FILE` with a variable for the program on each line, like --env; a line with export is read as in a shell")
}

// addTo sets the variables of a request.
func (f *variableFlags) addTo(r *api.TaskRequest, a *app) error {
	files := envFiles{here: a.lookupEnv}
	var err error
	for _, path := range f.envFiles {
		err = errors.Join(err, files.read(path))
	}
	r.Env = append(files.vars, fromHere(f.env, a.lookupEnv)...) // --env counts more
	r.SecretEnv = fromHere(f.secretEnv, a.lookupEnv)
	if strings.Contains(r.Image, "=") {
		// Any other refusal of the image would quote it.
		r.Image = withoutValue(r.Image)
		err = errors.Join(err, fmt.Errorf("%s stands in the place of the image: each variable needs an -e of its own", r.Image))
	}
	return err
}

// fromHere adds values from the environment to variables without one, also empty values. Those
// that are not set there are removed.
func fromHere(vars []string, here lookupFunc) []string {
	var out []string
	for _, v := range vars {
		if !strings.Contains(v, "=") {
			value, set := here(v)
			if !set {
				continue
			}
			v += "=" + value
		}
		out = append(out, v)
	}
	return out
}
