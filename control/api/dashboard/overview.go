package dashboard

import (
	"cmp"
	"fmt"
	"net/url"

	"ecs/proto/api"
)

const (
	// Failures need attention if at least failureShare percent of the tasks of the last recentMinutes have failed.
	recentMinutes = 5
	failureShare  = 10
	// maxSickNamed is how many sick nodes the top of the overview names.
	maxSickNamed = 4
)

// overviewView is the first page.
type overviewView struct {
	api.Overview
	Concerns          []concern
	Tone              string // "bad" only if an operator has to act
	Charts            []chart
	Timeline          timeline
	Ranges            []choice
	Now, Failures     []taskRow
	FailedInDay       int
	Paused            []api.ScheduleNotice
	BatchRows         []batchRow
	Zones             []zoneView
	Agents, Accepting int
}

// concern is something that needs attention, with a link to the page that says more.
type concern struct {
	Text       string
	Link, Path string // Path follows the dashboard's base
}

type zoneView struct {
	api.Zone
	Rows []nodeRow
}

func overviewPage(t *request) error {
	v := new(overviewView)
	hours := cmp.Or(t.query("hours").Get("hours"), "1")
	if err := v.read(t, hours); err != nil {
		return err
	}
	for _, n := range []int{1, 6, 12, 24} {
		v.Ranges = append(v.Ranges, choice{plural(n, "hour"), fmt.Sprint(base, "?hours=", n), hours == fmt.Sprint(n)})
	}
	v.Now, v.Failures, v.BatchRows = t.rows(v.RunningTasks), t.rows(v.FailedTasks), batchRows(v.Batches)
	v.Charts, v.Timeline = chartsOf(&v.Overview), timelineOf(&v.Overview)
	if !v.HasLeader {
		v.concern("the cluster has no leader, so it accepts and places no tasks; if this lasts, most of its control nodes are unreachable", "", "")
	}
	if v.Cluster != nil {
		v.addCluster()
	}
	urgent := len(v.Concerns) > 0
	v.judgeSchedules()
	v.judgeTasks()
	switch {
	case urgent:
		v.Tone = "bad"
	case len(v.Concerns) > 0:
		v.Tone = "warn"
	default:
		v.Tone = "good"
	}
	title := "Overview"
	if n := len(v.Concerns); n > 0 {
		title = fmt.Sprintf("(%d) %s", n, title)
	}
	return t.renderLive("overview", page{Title: title, Nav: "overview", Data: v})
}

// read fetches the overview of 24 hours, so that the failures of the night are there in the morning, and then limits
// the charts to the chosen hours.
func (v *overviewView) read(t *request, hours string) error {
	ask := func(hours string, into *api.Overview) error {
		return t.v.Ask("/v2/overview?"+t.owned(url.Values{"hours": {hours}}).Encode(), into)
	}
	if err := ask("24", &v.Overview); err != nil {
		return err
	}
	v.FailedInDay = v.Total.Failed
	switch hours {
	case "24":
	case "1":
		v.Periods, v.Total = v.Minutes, v.Hour
	default:
		var chosen api.Overview
		if err := ask(hours, &chosen); err != nil {
			return err
		}
		v.Periods, v.Total = chosen.Periods, chosen.Total
	}
	return nil
}

func (v *overviewView) concern(text, link, path string) {
	v.Concerns = append(v.Concerns, concern{sentence(text), link, path})
}

func (v *overviewView) addCluster() {
	for _, w := range v.Cluster.Warnings {
		v.concern(w, "See the control plane", "cluster")
	}
	sick, named := 0, 0
	for _, z := range v.Cluster.Zones {
		v.Agents, v.Accepting, sick = v.Agents+z.Agents, v.Accepting+z.Accepting, sick+z.Sick
		zone := zoneView{Zone: z}
		for i := range z.Nodes {
			n := nodeRow{z.Nodes[i]}
			zone.Rows = append(zone.Rows, n)
			if n.Sick() && named < maxSickNamed {
				named++
				v.concern(n.Why(), "See the node", "nodes/"+url.PathEscape(n.ID))
			}
		}
		v.Zones = append(v.Zones, zone)
	}
	if sick > named {
		v.concern(fmt.Sprintf("altogether, %s nodes are lost, unhealthy or set aside", count(sick)), "See the nodes", "nodes")
	}
	if v.Accepting == 0 {
		v.concern("no node accepts tasks, so new tasks have to wait", "See the nodes", "nodes")
	}
}

func (v *overviewView) judgeTasks() {
	all, failed := 0, 0
	for _, m := range v.Minutes[max(0, len(v.Minutes)-recentMinutes):] {
		all, failed = all+finished(m), failed+m.Failed
	}
	if percent(failed, all) >= failureShare {
		v.concern(fmt.Sprintf("%s of %s failed in the last %d minutes", count(failed), plural(all, "task"), recentMinutes), "See the failures", "tasks?failed=true")
	}
	if t := v.Stuck; t != nil {
		row := taskRow{Task: *t}
		text := "the task " + cmp.Or(row.Label(), short(t.ID)) + " has waited for " + row.Waited()
		if t.WaitingBecause != "" {
			text += ", because " + t.WaitingBecause
		}
		v.concern(text, "See the task", "tasks/"+url.PathEscape(t.ID))
	}
}

func finished(p api.Period) int { return p.Succeeded + p.Failed + p.Cancelled }
