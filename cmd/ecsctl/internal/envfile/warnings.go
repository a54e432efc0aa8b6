package envfile

import (
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/lazy"
)

// warnings are about variables that arrive as they would with Docker or a shell, but probably not as the user means them.
type warnings []string

func (w *warnings) add(text string) { *w = append(*w, text) }

// say prints the warnings after their source, and forgets them.
func (w *warnings) say(e *cli.Env, source string) {
	for _, text := range (*w)[:min(len(*w), maxLineFaults)] {
		e.Say("warning: %s %s", cli.Printable(source), text)
	}
	if more := len(*w) - maxLineFaults; more > 0 {
		e.Say("warning: %s and %d more", cli.Printable(source), more)
	}
	*w = nil
}

// withValue returns the variable as NAME=value. A name alone gets its value from here, even an empty one, or is left out.
func (w *warnings) withValue(variable string, here cli.Vars) []string {
	if strings.Contains(variable, "=") {
		return []string{variable}
	}
	if value, set := here(variable); set {
		return []string{variable + "=" + value}
	}
	w.add(shown(variable) + " is not set, so it is left out: export it in this environment, or write NAME=value")
	return nil
}

// checkLiteral looks for syntax of a shell in the value of a line without export.
func (w *warnings) checkLiteral(value string) {
	const remedy = `, as in Docker: begin the line with "export " to have it read as in a shell`
	switch {
	case strings.IndexAny(value, `"'`) == 0:
		w.add("the quotes stay in the value" + remedy)
	case strings.Contains(value, " #"):
		w.add("what looks like a comment stays in the value" + remedy)
	case reference().MatchString(value):
		w.add("the reference to a variable is not replaced" + remedy)
	case value != strings.TrimSpace(value):
		w.add("the white space around the value stays, as in Docker: remove it unless it is meant")
	}
}

var (
	reference = lazy.Regexp(`\$\{[A-Za-z_]|(^|[:/])\$[A-Z_]+($|[:/])`)
	usualName = lazy.Regexp(`^([A-Z][A-Z0-9]{0,14}(_+[A-Z0-9]{1,15})*|[a-z]{1,15}(_[a-z]{1,15})+)$`)
)

// shown returns a variable's name for a message, unless it may be a secret in the wrong place, as after --secret-env $TOKEN.
func shown(name string) string {
	if usualName().MatchString(name) {
		return name
	}
	return "a variable (not named here, because its name may be a misplaced secret)"
}
