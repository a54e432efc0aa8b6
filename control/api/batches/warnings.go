package batches

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/crontab"
	"ecs/internal/text/shellwords"
)

// joinWarnings makes one text of the warnings that are not empty.
func joinWarnings(warnings ...string) string {
	return strings.Join(slices.DeleteFunc(warnings, func(w string) bool { return w == "" }), "; also, ")
}

// scheduleOf returns the schedule that has the name of a batch, or nil.
func (h *Resource) scheduleOf(b *state.Batch) *state.Schedule {
	return h.State.Snapshot().Schedules().Find(b.Template.Owner, b.Name)
}

// trialWarning says that the name of a new batch stands for another one, or returns "".
func (h *Resource) trialWarning(b *state.Batch) string {
	if b.InputOf != "" || b.RetryOf != "" || h.scheduleOf(b) == nil {
		return ""
	}
	return fmt.Sprintf("the name %s stands for the runs of its schedule, so refer to this batch by its ID, %s", b.Name, b.ID())
}

// retryWarning says that the changes in the body of a retry do not reach the schedule, or returns "".
func (h *Resource) retryWarning(old *state.Batch, body []byte) string {
	var changes map[string]json.RawMessage
	_ = json.Unmarshal(body, &changes) // the body has been parsed before, and may be empty
	delete(changes, "failed_only")
	if len(changes) == 0 || old.Unscheduled || h.scheduleOf(old) == nil {
		return ""
	}
	return fmt.Sprintf("only this retry has the changes, and the schedule %s is unchanged; "+
		"store the schedule again if its next run should have them", old.Name)
}

// inputWarning names the likely mistakes in a schedule that has just been stored, or returns "".
func (h *Schedules) inputWarning(input *state.Batch) string {
	warnings := []string{crontab.Warning(input.Timing.Cron), h.Batches.Batches.Warning(input)}
	if input.Items == 0 {
		warnings = append(warnings, "the input has no items, so every run will be empty")
	}
	return joinWarnings(warnings...)
}

// summary describes the schedule that an owner has now in one line, or returns "" if there is none.
func (h *Schedules) summary(owner, name string) string {
	s, err := h.describe(owner, name)
	if err != nil {
		return ""
	}
	key := access.KeyLabel(cmp.Or(s.SubmittedBy, s.Owner), s.KeyName)
	command := shellwords.Join(slices.Concat([]string{s.Spec.Image}, s.Spec.Entrypoint, s.Spec.Command, s.ItemPattern.Args))
	return fmt.Sprintf("the schedule of the key %s, stored at %s, which ran at %q in %s: %.500s",
		key, s.UpdatedAt.UTC().Format(time.RFC3339), s.Cron, s.TimeZone, command)
}
