package batch

import (
	"errors"
	"fmt"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/batch/script"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// wholeCommand returns the command with its entrypoint.
func (p *plan) wholeCommand(t *api.TaskRequest) (words []pattern.Pattern) {
	for _, word := range t.Entrypoint {
		words = append(words, pattern.ForLine(word, ""))
	}
	return append(words, p.command...)
}

// checkScripts refuses a batch in which a value would run as code, or would not reach a shell's script.
func (p *plan) checkScripts(console *cli.Console, t *api.TaskRequest) error {
	command := script.Inspect(p.wholeCommand(t))
	if lost := command.Lost; lost != nil {
		value, place := "line", p.placeholder
		if p.isTable {
			value, place = "cell", "{"+lost.Column+"}"
		}
		text := fmt.Sprintf(`the first argument after a shell's script is $0, so the script does not get the %s as $1: write %s -c '... "$1"' sh %s`,
			value, lost.Shell, place)
		if lost.Expected || !p.appends {
			return errors.New(text)
		}
		console.Say("warning: %s", cli.Printable(text)) // the lines may only count the items
	}
	if !command.HasCode() {
		return nil
	}
	for _, r := range p.records {
		if err := command.Check(r.Values, p.placeholder); err != nil {
			return fmt.Errorf("%s: %w", r, err)
		}
	}
	return nil
}
