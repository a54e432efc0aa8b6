package dispatch

import (
	"regexp"
	"slices"

	"ecs/internal/hostlist"
	"ecs/internal/task"
)

// refusalForm also fits the reasons that a newer agent may have.
var refusalForm = regexp.MustCompile(`^[a-z_]{1,32}$`)

// checkRefusedHosts removes from an agent's result the refused hosts that are too many or malformed. Programs choose
// these names, and clients show them in commands that a user may copy.
func checkRefusedHosts(r *task.Result) {
	recent := r.RefusedHosts[max(0, len(r.RefusedHosts)-task.MaxRefusedHosts):]
	r.RefusedHosts = slices.DeleteFunc(recent, func(h task.RefusedHost) bool {
		return !hostlist.IsOneHost(h.Host) || !refusalForm.MatchString(string(h.Reason))
	})
}
