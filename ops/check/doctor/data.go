package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/proto/api"
)

// namesRunbook begins the end of a control node's warnings about its disk, its data, its settings and the
// object store. Its other warnings are about certificates.
const namesRunbook = " (runbook: "

const seeDamagedData = "See \"The data of a control node is damaged\" in the runbooks."

// ownChecks are the sections of the runbooks whose warnings other checks report.
var ownChecks = []string{storeRunbook, fullStoreRunbook, settingsRunbook, backupRunbook, lostBackupRunbook}

// data judges the last comparison of the control nodes' states, and their disks.
func data(c *api.Cluster) []Finding {
	found := well("replicas: %s", DescribeComparison(c))
	if last := c.Comparison; last != nil && len(last.Different)+len(last.Undecided) > 0 {
		found = []Finding{fault(seeDamagedData, "replicas: %s", DescribeComparison(c))}
	}
	for _, w := range c.Health.Warnings {
		text, section, ok := strings.Cut(w, namesRunbook)
		section = strings.TrimSuffix(section, ")")
		if ok && !slices.Contains(ownChecks, section) {
			found = append(found, warn(seeRunbook(section), "%s", text))
		}
	}
	return found
}

const settingsRunbook = "Control nodes differ in a setting"

// sameSettings reports control nodes that differ in a setting of the cluster, or can't apply one.
func sameSettings(c *api.Cluster) (found []Finding) {
	for _, w := range c.Health.Warnings {
		if text, ok := strings.CutSuffix(w, namesRunbook+settingsRunbook+")"); ok {
			found = append(found, warn(fmt.Sprintf("See %q in the runbooks.", settingsRunbook), "%s", text))
		}
	}
	return or(found, "no control node is known to differ from the others")
}

// DescribeComparison says in one line whether the control nodes had the same state when they were
// last compared.
func DescribeComparison(c *api.Cluster) string {
	last := c.Comparison
	switch {
	case len(c.Voters) == 1:
		return "not compared, because there is only one control node"
	case last == nil:
		return "not compared since this control node started"
	}
	var parts []string
	for _, list := range []struct {
		ids    []string
		result string
	}{{last.Different, "different from the majority"}, {last.Undecided, "different, and no state has a majority"}, {last.Equal, "equal"}, {last.Skipped, "not compared"}} {
		names := make([]string, len(list.ids))
		for i, id := range list.ids {
			names[i] = nameOf(c, id)
		}
		if slices.Sort(names); len(names) > 0 {
			parts = append(parts, strings.Join(names, ", ")+" "+list.result)
		}
	}
	return fmt.Sprintf("%s (entry %d, %s)", strings.Join(parts, "; "), last.Index, last.Time.UTC().Format(time.RFC3339))
}
