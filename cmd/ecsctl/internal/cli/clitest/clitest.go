// Package clitest runs commands of ecsctl in a test's process, against a fake control node.
// Only tests import it.
package clitest

import (
	"os"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
)

// Invocation is one run of ecsctl in this process. Tests may replace its streams before Run.
type Invocation struct {
	*cli.Env
	Out, Err *Written
	Signals  chan os.Signal

	program cli.Program
}

// Invoker prepares an invocation whose variables hold a valid key and the endpoint of s, which may
// be nil. env adds or replaces variables, each as NAME=value.
type Invoker func(s *Service, env ...string) *Invocation

// Commands returns the Invoker for an ecsctl that has only these commands.
func Commands(commands ...cli.Command) Invoker { return Whole(cli.Program{{Commands: commands}}) }

// Whole returns the Invoker for a program.
func Whole(program cli.Program) Invoker {
	return func(s *Service, env ...string) *Invocation {
		vars := map[string]string{"ECS_KEY": "k", "ECS_SECRET": "s"}
		if s != nil {
			vars["ECS_ENDPOINT"] = s.URL
		}
		for _, v := range env {
			name, value, _ := strings.Cut(v, "=")
			vars[name] = value
		}
		i := &Invocation{Out: new(Written), Err: new(Written), Signals: make(chan os.Signal, 2), program: program}
		i.Env = cli.NewEnv(&cli.Console{Stdin: strings.NewReader(""), Stdout: i.Out, Stderr: i.Err},
			func(name string) (string, bool) { value, set := vars[name]; return value, set },
			cli.NewInterrupts(i.Signals, func() {}))
		return i
	}
}

// Run runs one command with a service, which may be nil, and returns its output and exit status.
func (invoke Invoker) Run(s *Service, args ...string) (stdout, stderr string, status int) {
	i := invoke(s)
	status = i.Run(args)
	return i.Out.String(), i.Err.String(), status
}

// Run runs the command that args name, and returns its exit status.
func (i *Invocation) Run(args []string) int {
	status, _ := i.program.Run(i.Env, args)
	return status
}
