package container

import (
	"slices"
	"strings"

	"ecs/internal/lazy"
	"ecs/internal/task"
)

// beforeScript matches a shell with its flags, as an ENTRYPOINT in shell form has them before its script.
var beforeScript = lazy.Regexp(`(^|[ /])(a|ba|da|z|k|mk)?sh( -\S+| [-+][a-z]*[oO] \w+)* -[a-z]*c[a-z]*$`)

// dropsArguments reports whether the image's entry point keeps the task's command from arriving. argv is both together. A shell
// passes what follows its script to no program, and the first word of that becomes $0, so that even "$@" lacks it.
func dropsArguments(s *task.Spec, argv []string) bool {
	at := len(argv) - len(s.Command) - 1
	if s.Entrypoint != nil || len(s.Command) == 0 || at < 2 || !beforeScript().MatchString(strings.Join(argv[:at], " ")) {
		return false
	}
	reads := func(names ...string) bool {
		return slices.ContainsFunc(names, func(n string) bool { return strings.Contains(argv[at], "$"+n) || strings.Contains(argv[at], "${"+n) })
	}
	if slices.Contains([]string{"sh", "bash", "_", "-", "--"}, s.Command[0]) && reads("1", "@", "*") {
		return false // the caller has filled $0 on purpose
	}
	return !reads("0")
}
