package sandbox

// If an idle task or its image has the variable OnStartVariable, the helper has /bin/sh run its value in each new container,
// as a command with the name OnStartName. So it also runs after a resume, a move or a fork. Other commands do not see the variable.
const (
	OnStartVariable = "ECS_ON_START"
	OnStartName     = "ecs-on-start"
)

// OnStart returns the command for a value of OnStartVariable. Its command line does not have the script, so that a
// search for the processes which the script starts does not find the shell.
func OnStart(script string) Command {
	return Command{Name: OnStartName, Argv: []string{"/bin/sh", "-c", `eval "unset ` + OnStartVariable + `; $` + OnStartVariable + `"`},
		Env: []string{OnStartVariable + "=" + script}}
}
