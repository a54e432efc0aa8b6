//go:build full

package released

import (
	"context"
	"encoding/json"
	"slices"
	"testing"

	"ecs/proto/api"
)

// settingsFile has the settings that were set for the whole cluster.
const settingsFile = "settings.json"

// checkSettings compares them. They also have to be in effect for checkE2B, which sees e2b_memory, and for
// checkPaused, which needs port_domain and allow_public_ports.
func (c *revived) checkSettings(ctx context.Context, t *testing.T) {
	t.Helper()
	var want any
	must(t, "read "+settingsFile, json.Unmarshal(moved(c.from.read(t, settingsFile), c.by), &want))
	now, err := c.client.Settings(ctx)
	must(t, "get the settings", err)
	set := slices.DeleteFunc(now.Settings, func(s api.ClusterSetting) bool { return s.SetBy == "" })
	for _, fault := range append(lost("settings", want, asJSON(t, set)), now.Problems...) {
		t.Error(fault)
	}
}

// checkUsage expects that this version has added a team's tasks to those that the release has counted.
// TestRecordOpensWhole compares all recorded figures.
func (c *revived) checkUsage(ctx context.Context, t *testing.T) {
	t.Helper()
	var want int64
	for _, task := range readJSON[[]api.Task](t, c.from, "tasks.json") {
		if task.Owner == "team:crawlers" { // team-running and team-waiting have ended under this version
			want++
		}
	}
	report, err := c.client.Usage(ctx, api.UsageOptions{Owner: "team:crawlers"})
	if err != nil || len(report.Owners) != 1 || report.Owners[0].Total.Tasks != want {
		t.Errorf("got the usage %+v, want %d tasks of the team: %v", report, want, err)
	}
}
