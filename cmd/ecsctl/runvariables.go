package main

import (
	"strings"

	"github.com/spf13/pflag"

	"ecs/proto/api"
)

// variableFlags are the flags of run that set the program's environment variables.
type variableFlags struct{ env, secretEnv, envFiles []string }

func (f *variableFlags) declare(flags *pflag.FlagSet) {
	flags.StringArrayVarP(&f.env, "env", "e", nil, "`NAME=value` for the program; NAME alone copies it from the environment")
	flags.StringArrayVar(&f.secretEnv, "secret-env", nil, "`NAME=value`, like --env, but stored encrypted and never shown")
	flags.StringArrayVar(&f.envFiles, "env-file", nil, "`FILE` with a variable for the program on each line, like --env")
}

// addTo sets the variables of a request.
func (f *variableFlags) addTo(r *api.TaskRequest, a *app) error {
	vars, err := fromFiles(f.envFiles)
	r.Env = fromHere(append(vars, f.env...), a.env) // --env counts more
	r.SecretEnv = fromHere(f.secretEnv, a.env)
	return err
}

// fromHere adds values from the environment to variables without one. Those that are not
// set there are removed.
func fromHere(vars []string, env func(string) string) []string {
	var out []string
	for _, v := range vars {
		if !strings.Contains(v, "=") {
			value := env(v)
			if value == "" {
				continue
			}
			v += "=" + value
		}
		out = append(out, v)
	}
	return out
}
