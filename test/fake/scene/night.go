package scene

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"ecs/control/batch"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

// LastNight adds a day of tasks that succeed, and six unrelated things that went wrong between five and ten hours ago.
// It needs at least three agents.
func (s *Scene) LastNight() *Scene {
	w := &workload{Scene: s, now: time.Now(), random: rand.New(rand.NewPCG(1, 2)), flawless: true}
	s.archive = s.resultFiles()
	doomed := s.nodes[len(s.nodes)-1]
	s.nodes = s.nodes[:len(s.nodes)-1]
	for at := w.now.Add(-23 * time.Hour); at.Before(w.now); at = at.Add(time.Duration(w.random.Int64N(int64(2 * time.Minute)))) {
		j := jobs[w.random.IntN(len(jobs))]
		t := j.task(at, w.random.IntN(900)+100)
		w.add(at, state.Submit{Task: t})
		w.run(j, t.ID, at)
	}
	night := w.now.UTC().Truncate(time.Hour).Add(-9 * time.Hour)
	w.expirePassword(night)
	w.revokeKey(night.Add(30 * time.Minute))
	w.loseNode(night.Add(70*time.Minute), doomed)
	w.exhaustMemory(night.Add(2 * time.Hour))
	w.overlap(night.Add(3 * time.Hour))
	w.missTag(night.Add(220 * time.Minute))
	w.play()
	return s
}

// named returns a task with a name, which the only key of a team submits.
func named(at time.Time, team, name, image, command string) *task.Task {
	t := job{name: team, image: image, command: "%d"}.task(at, 0)
	t.SubmittedBy, t.Spec.Outputs = team+"-cron", nil
	t.Spec.Command, t.Spec.Labels = strings.Fields(command), map[string]string{"name": name}
	return t
}

// storeSchedule stores a schedule that runs a task at these hours and at the minute of due, together with its key.
func (w *workload) storeSchedule(t *task.Task, due time.Time, hours string, items int, args func(int) []string) {
	at, template := w.now.Add(-23*time.Hour), *t
	team, _ := access.TeamOf(t.Owner)
	w.apply(at, state.PutKey{Key: access.Key{ID: t.SubmittedBy, Role: access.Run, Team: team, Hash: "unused"}})
	template.ID = batch.ID(jobs[0].task(at, 0).ID)
	timing := &state.Timing{Name: t.Spec.Labels["name"], Cron: fmt.Sprint(due.Minute(), " ", hours, " * * *"), TimeZone: "UTC"}
	w.storeBatch(at, state.Batch{Template: &template, Items: items, Parallel: items, Timing: timing}, args)
}

func noArgs(int) []string { return nil }

// settle lets a run of the task's schedule become due, and returns its batch. With a refusal, the run does not start.
func (w *workload) settle(t *task.Task, due time.Time, refusal string) *state.Batch {
	template := *t
	template.ID = batch.ID(jobs[0].task(due, 0).ID)
	w.later(due, func() {
		s := w.store.Snapshot().Schedules().Find(t.Owner, t.Spec.Labels["name"])
		c := state.SettleRun{Owner: s.Owner, Name: s.Name, Revision: s.Revision,
			Run: state.Run{DueAt: due, Reason: refusal, Refused: refusal != ""}}
		if refusal == "" {
			c.Template = &template
		}
		w.apply(due, c)
	})
	return &state.Batch{Template: &template}
}

// startItem adds the task of an item, and returns its ID.
func (w *workload) startItem(b *state.Batch, index int, at time.Time, args ...string) task.ID {
	w.add(at, state.StartItems{Batch: b.ID(), First: index, Items: []state.StartedItem{{Args: args}}})
	return b.ItemID(index)
}

// place assigns an attempt to a node.
func (w *workload) place(id task.ID, number int, n *task.Node, at time.Time) task.AttemptID {
	w.add(at, state.Place{Decisions: []state.Decision{{Task: id, Attempt: number, Node: n.ID, Epoch: n.Epoch}}})
	return task.AttemptID{Task: id, Attempt: number, Epoch: n.Epoch}
}

// attempt runs a task's program for some time.
func (w *workload) attempt(id task.ID, number int, at time.Time, ran time.Duration, r task.Result) {
	w.placed++
	attempt := w.place(id, number, w.nodes[w.placed%len(w.nodes)], at)
	w.add(at.Add(ran), state.Finish{AttemptID: attempt, StartedAt: at, Result: r, Timings: task.Timings{Run: ran}})
}

func exited(code int, stderr string) task.Result {
	return task.Result{Outcome: task.Exited, HasExit: true, ExitCode: code, Stdout: streamOf(""), Stderr: streamOf(stderr),
		OutputAddr: "agent"}
}

// expirePassword fails a nightly task three times. Only its first two attempts say why.
func (w *workload) expirePassword(due time.Time) {
	t := named(due, "etl", "load-orders", "python:3.13", "python load_orders.py")
	t.Spec.ProgramRetries = 2
	w.storeSchedule(t, due, fmt.Sprint(due.Hour()), 1, noArgs)
	id := w.startItem(w.settle(t, due, ""), 0, due)
	const fatal = "connecting to orders-db:5432\nFATAL: db password expired\n"
	w.stderr = make(map[task.AttemptID]string)
	for i, stderr := range []string{fatal, fatal, ""} {
		w.stderr[task.AttemptID{Task: id, Attempt: i + 1}] = stderr
		at := due.Add(time.Duration(i) * time.Minute)
		w.add(at, state.Resume{Waited: []state.Waited{{Task: id, Attempt: i}}})
		w.attempt(id, i+1, at, 4*time.Second, exited(1, stderr))
	}
}

// revokeKey stops a schedule two hours before its run.
func (w *workload) revokeKey(due time.Time) {
	t := named(due, "billing", "send-invoices", "shop/billing:7", "invoices send")
	w.storeSchedule(t, due, fmt.Sprint(due.Hour()), 1, noArgs)
	revoked := due.Add(-2 * time.Hour)
	w.add(revoked, state.RevokeKey{ID: t.SubmittedBy, By: Admin})
	w.settle(t, due, "the schedule's key "+t.SubmittedBy+" was revoked at "+revoked.Format("2006-01-02 15:04 MST"))
}

// loseNode ends a long task that may run only once.
func (w *workload) loseNode(at time.Time, n *task.Node) {
	began := at.Add(-2 * time.Hour)
	t := named(began, "ml", "train-ranking", "shop/trainer:12", "python train.py --epochs 40")
	t.Spec.Delivery, t.Spec.Timeouts.Run, t.Spec.Resources.MilliCPU = task.AtMostOnce, 6*time.Hour, 8000
	w.add(began, state.Submit{Task: t})
	attempt := w.place(t.ID, 1, n, began)
	w.add(began, state.Progress{AttemptID: attempt, StartedAt: began})
	w.add(at, state.LoseNode{Node: n.ID, Epoch: n.Epoch, Lease: t.Spec.Lease})
}

// exhaustMemory kills every third item of a crawl.
func (w *workload) exhaustMemory(due time.Time) {
	const items = 180
	page := func(i int) []string { return []string{fmt.Sprint("https://example.com/catalog/", i)} }
	t := named(due, "crawl", "crawl-prices", "shop/crawler:3", "crawl")
	t.Spec.Resources.Memory = 256 << 20
	w.storeSchedule(t, due, fmt.Sprint(due.Hour()), items, page)
	b := w.settle(t, due, "")
	for i := range items {
		at, r := due.Add(time.Duration(i)*10*time.Second), exited(0, "")
		if i%3 == 0 {
			r.Outcome, r.ExitCode, r.Usage.MemoryPeak = task.OOMKilled, 137, t.Spec.Resources.Memory
		}
		w.attempt(w.startItem(b, i, at, page(i)...), 1, at, 25*time.Second, r)
	}
}

// overlap lets a run take so long that the next one is skipped.
func (w *workload) overlap(due time.Time) {
	earlier := due.Add(-12 * time.Hour)
	t := named(earlier, "search", "rebuild-index", "shop/indexer:5", "index rebuild --all")
	t.Spec.Timeouts.Run = 20 * time.Hour
	w.storeSchedule(t, due, fmt.Sprint(due.Hour()%12, ",", due.Hour()%12+12), 1, noArgs)
	w.attempt(w.startItem(w.settle(t, earlier, ""), 0, earlier), 1, earlier, 13*time.Hour, exited(0, ""))
	w.settle(t, due, "")
}

// missTag submits a task whose image has no such tag.
func (w *workload) missTag(at time.Time) {
	t := named(at, "reports", "sales-report", "shop/reports:2.4.1", "report sales --mail")
	w.add(at, state.Submit{Task: t})
	r := task.Result{Outcome: task.ImageNotFound,
		Reason: "can't pull image shop/reports:2.4.1: it is not in the registry: manifest unknown"}
	attempt := w.place(t.ID, 1, w.nodes[0], at)
	w.add(at.Add(time.Second), state.Finish{AttemptID: attempt, Result: r, Timings: task.Timings{Image: time.Second}})
}
