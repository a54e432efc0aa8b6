package run

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/envfile"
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
func (f *variableFlags) addTo(r *api.TaskRequest, e *cli.Env) error {
	files := envfile.Reader{Here: e.Vars}
	var err error
	for _, path := range f.envFiles {
		err = errors.Join(err, files.Read(path))
	}
	r.Env = append(files.Vars, envfile.FromHere(f.env, e.Vars)...) // --env counts more
	r.SecretEnv = envfile.FromHere(f.secretEnv, e.Vars)
	if strings.Contains(r.Image, "=") {
		// Any other refusal of the image would quote it.
		r.Image = cli.WithoutValue(r.Image)
		err = errors.Join(err, fmt.Errorf("%s stands in the place of the image: each variable needs an -e of its own", r.Image))
	}
	return err
}
