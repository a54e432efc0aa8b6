package dashboard

import "ecs/proto/api"

// waterfall is a chart of a task's time: each part has its start and duration.
type waterfall struct {
	Parts []timingsPart
	Total float64 // milliseconds
}

// timingsPart is one line of the chart. Begin and Width are parts of 1000.
type timingsPart struct {
	Name, Means  string
	MS           float64
	Begin, Width float64
	Tone         string // good: the program itself; warn: unreported; off: time between two clocks
}

// minWidth keeps short parts visible.
const minWidth = 2

// waterfallOf puts the parts in chronological order. Network transfer is measured between the clocks of two machines and
// has no single place in that order, so it comes last. A part that took no time is listed but not drawn.
func waterfallOf(t *api.Times) *waterfall {
	w := new(waterfall)
	for _, p := range []struct {
		name, means, tone string
		ms                *float64
	}{
		{"accepted", "reading the request", "", t.Accepted},
		{"committed", "writing it to the disks of a majority", "", t.Committed},
		{"earlier", "earlier attempts, and their waits for a node or a resume", "", t.Earlier},
		{"backoff", "pauses before retries", "", t.Backoff},
		{"queued", "waiting for a node", "", t.Queued},
		{"placed", "committing the choice of the node", "", t.Placed},
		{"assigned", "sending the task to the node", "", t.Assigned},
		{"image", "checking permission and pulling the image", "", t.Image},
		{"create", "creating the container", "", t.Create},
		{"start", "starting the program", "", t.Start},
		{"run", "the program itself", "good", t.Run},
		{"output", "storing the rest of the output", "", t.Output},
		{"reported", "sending the result to the leader", "", t.Reported},
		{"unreported", "the last attempt, whose steps its node has not reported", "warn", t.Unreported},
		{"recorded", "committing the result", "", t.Recorded},
		{"answered", "writing the response", "", t.Answered},
		{"transfer", "network transfer, between the clocks of two machines", "off", t.Transfer},
	} {
		if p.ms != nil && (*p.ms > 0 || t.Unreported == nil) { // beside unreported time, 0 means unknown
			w.Parts = append(w.Parts, timingsPart{Name: p.name, Means: p.means, MS: *p.ms, Tone: p.tone})
		}
	}
	sum := 0.0
	for _, p := range w.Parts {
		sum += p.MS
	}
	w.Total = sum
	if t.Total != nil {
		w.Total = *t.Total
	}
	scale := max(sum, w.Total)
	if scale <= 0 {
		return w
	}
	at := 0.0
	for i := range w.Parts {
		p := &w.Parts[i]
		p.Begin = at / scale * 1000
		if p.MS > 0 {
			p.Width = min(1000, max(minWidth, p.MS/scale*1000))
			p.Begin = min(p.Begin, 1000-p.Width)
		}
		at += p.MS
	}
	return w
}
