package keys

import (
	"fmt"
	"io"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// maxWithheld is how many entries of each kind printWithheld prints.
const maxWithheld = 20

// printWithheld prints the work that a revocation stops. If there can be team-mates, it says how they continue it.
func printWithheld(w io.Writer, work api.WithheldWork, hasTeam bool) {
	section := func(title, remedy string, items []string) {
		if len(items) == 0 {
			return
		}
		if hasTeam {
			title += "; a team-mate " + remedy
		}
		fmt.Fprintf(w, "  %s:\n", title)
		for _, item := range items[:min(len(items), maxWithheld)] {
			fmt.Fprintln(w, "    "+cli.Cell(item))
		}
		if len(items) > maxWithheld {
			fmt.Fprintf(w, "    and %d more\n", len(items)-maxWithheld)
		}
	}
	if work.Count() > 0 {
		fmt.Fprintln(w, "Work that gets no more stored secrets, identity tokens or registry credentials:")
	}
	section("Batches that stop", "runs their remaining items with `ecsctl batch retry ID`", work.Batches)
	section("Sandboxes that keep their files, but cannot resume", "continues with `ecsctl fork ID`", work.Sandboxes)
	section("Tasks that fail at their next start", "submits them again", work.Tasks)
	section("Images that are no longer kept warm", "runs `ecsctl images warm IMAGE`", work.Prewarms)
}
