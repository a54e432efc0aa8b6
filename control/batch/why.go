package batch

import (
	"fmt"
	"strconv"

	"ecs/control/state"
	"ecs/internal/access"
)

// WhyNotFed says what keeps the next item of a batch from entering the queue, or returns "". chosen is true if that is a
// limit which the batch itself has asked for.
func WhyNotFed(sn *state.Snapshot, b *state.Batch) (because string, chosen bool) {
	switch {
	case !b.Stored() || b.AwaitsFiles() || b.StopAs != "" || b.Started == b.Items || b.Paused:
	case b.NextItemLacksFiles():
		return "the files of its next item have not arrived yet", false
	case b.Startable() <= 0:
		return fmt.Sprintf("the batch has as many unfinished items as parallel allows, which is %d", b.Parallel), true
	case queueFull(sn):
		return "the cluster's queue is full", false
	case ownRoom(sn, b, state.Waiting{}) <= 0:
		return fmt.Sprintf("%s has used half of its quota of waiting tasks, and batches leave the rest to its other tasks", access.OwnerText(b.Template.Owner)), false
	case b.Rate > 0:
		return "the batch starts items at a rate of at most " + strconv.FormatFloat(b.Rate, 'g', 7, 64) + " per second", true
	}
	return "", false
}
