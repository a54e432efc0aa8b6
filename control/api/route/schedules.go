package route

import (
	"fmt"
	"net/http"
	"strings"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// NoteSchedules tells a caller which of an owner's schedules use what it has just removed. It keeps an earlier notice.
func NoteSchedules(w http.ResponseWriter, sn *state.Snapshot, owner, removed string, uses func(*task.Spec) bool) {
	const mostNames = 20 // a header must stay short
	var names []string
	for s := range sn.Schedules().From(owner, "") {
		if s.Owner != owner {
			break
		}
		if uses(&s.Input.Template.Spec) {
			names = append(names, s.Name)
		}
	}
	if len(names) == 0 {
		return
	}
	if more := len(names) - mostNames; more > 0 {
		names = append(names[:mostNames], fmt.Sprintf("and %d more", more))
	}
	notice := fmt.Sprintf("the runs of these schedules fail until %s is stored again: %s", removed, strings.Join(names, ", "))
	if earlier := w.Header().Get(api.HeaderNotice); earlier != "" {
		notice += "; " + earlier
	}
	w.Header().Set(api.HeaderNotice, notice)
}
