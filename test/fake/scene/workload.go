package scene

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing/fstest"
	"time"

	"github.com/oklog/ulid/v2"

	"ecs/control/state"
	"ecs/internal/task"
)

// job is a kind of task, with what it writes when it fails.
type job struct{ name, image, command, failure string }

var jobs = []job{
	{"etl", "python:3.13", "python import_orders.py --shard %d", "\x1b[33mWARNING\x1b[0m 3 rows have no postcode\nTraceback (most recent call last):\n" +
		"  File \x1b[35m\"/app/import_orders.py\"\x1b[0m, line \x1b[35m88\x1b[0m, in <module>\n    main(sys.argv)\n" +
		"  File \x1b[35m\"/app/import_orders.py\"\x1b[0m, line \x1b[35m61\x1b[0m, in main\n    total += convert(\x1b[31mrow[\"currency\"]\x1b[0m, row[\"amount\"])\n" +
		"\x1b[1;31mKeyError\x1b[0m: 'currency'\n"},
	{"crawl", "shop/crawler:3", "crawl https://example.com/catalog/%d", "error: the server answered 503 Service Unavailable\n"},
	{"ci", "golang:1.26", "go test ./... -shuffle %d", "--- FAIL: TestCheckoutAppliesDiscount (0.02s)\n"},
	{"agent", "node:24", "node agent.js --session %d", "TypeError: Cannot read properties of undefined (reading 'tools')\n    at plan (agent.js:41:17)\n"},
}

var progress = func() (text string) {
	for step := 1; step <= 40; step++ {
		text += fmt.Sprintf("\x1b[2m%02d/40\x1b[0m \x1b[32mINFO\x1b[0m processed %d records\n", step, 512*step)
	}
	return text
}()

func (j job) task(at time.Time, number int) *task.Task {
	return &task.Task{ID: task.ID(strings.ToLower(ulid.MustNewDefault(at).String())), CID: "scene", Owner: "team:" + j.name, API: task.V2, State: task.Pending,
		Spec: task.Spec{Image: j.image, Command: strings.Fields(fmt.Sprintf(j.command, number)), Labels: map[string]string{"job": j.name},
			Resources: task.Resources{MilliCPU: 1000, Memory: 2 << 30}, Outputs: []string{"/out"}}.WithDefaults(task.V2, false)}
}

// workload collects commands, which are applied in the order of their times.
type workload struct {
	*Scene
	now      time.Time
	random   *rand.Rand
	events   []event
	placed   int
	failing  bool
	flawless bool // run lets no task fail
}

type event struct {
	at time.Time
	do func()
}

func (w *workload) add(at time.Time, c state.Command) { w.later(at, func() { w.apply(at, c) }) }

// later adds a step that needs the state of its time.
func (w *workload) later(at time.Time, do func()) {
	if at.Before(w.now) {
		w.events = append(w.events, event{at, do})
	}
}

// play applies the collected commands.
func (w *workload) play() {
	slices.SortStableFunc(w.events, func(a, b event) int { return a.at.Compare(b.at) })
	for _, e := range w.events {
		e.do()
	}
}

// Work adds about that many tasks over the last hour, and two batches. In a failing cluster, which needs
// nine agents, one agent is set aside, one is unfit, one is lost, a control node is down, a task is stuck, a batch is
// paused, and two schedules need attention.
func (s *Scene) Work(tasks int, failing bool) *Scene {
	w := &workload{Scene: s, now: time.Now(), random: rand.New(rand.NewPCG(1, 2)), failing: failing}
	s.archive = s.resultFiles()
	for at := w.now.Add(-time.Hour); at.Before(w.now); {
		j := jobs[w.random.IntN(len(jobs))]
		t := j.task(at, w.random.IntN(900)+100)
		w.add(at, state.Submit{Task: t})
		w.run(j, t.ID, at)
		at = at.Add(time.Duration(float64(time.Hour) / float64(tasks) * 2 * w.random.Float64() / w.load(at)))
	}
	w.batch(jobs[0], tasks/30, 40*time.Minute, 10*time.Minute)
	w.Pages["batch-finished"] = w.Pages["batch"]
	w.batch(jobs[1], tasks/12, 14*time.Minute, 20*time.Minute)
	w.storeImages()
	w.useSecrets()
	if failing {
		w.schedule()
		w.breakDown()
		w.passOn()
		w.pull()
		w.pauseBatch()
	}
	w.play()
	return s
}

// Finished returns how many finished tasks the cluster has.
func (s *Scene) Finished() int { return s.store.Snapshot().Counts().Finished }

// storeImages gives each team an image. In a failing cluster, the first is damaged.
func (w *workload) storeImages() {
	for i, j := range jobs {
		at, owner, size := w.now.Add(-time.Duration(2+3*i)*time.Hour), "team:"+j.name, (40+w.random.Int64N(400))<<20
		layer := state.Blob{ID: "layer-" + j.name, Owner: owner, Digest: "layer", Bytes: size, Unpacked: 3 * size}
		image := state.Blob{ID: "image-" + j.name, Owner: owner, Digest: fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(j.name))), Layers: []string{"layer"}, Platform: "linux/amd64"}
		for _, b := range []state.Blob{layer, image} {
			w.add(at, state.BeginBlob{ID: b.ID, Owner: owner})
			w.add(at, state.FinishBlob{Blob: b})
		}
		w.add(at, state.NameImage{ImageName: state.ImageName{Owner: owner, Name: task.StoredImagePrefix + j.name + ":latest", Digest: image.Digest}})
		if w.failing && i == 0 {
			w.add(at, state.LoseBlob{ID: layer.ID})
		}
	}
}

// useSecrets stores a secret of each kind for Key, and adds a task that was refused their hosts.
func (w *workload) useSecrets() {
	at, n := w.now.Add(-50*time.Minute), w.nodes[0]
	t := jobs[3].task(at, 4)
	t.Owner, t.Spec.Network, t.Spec.AllowHosts = Key, task.NetworkHosts, []string{"*.example.com"}
	t.Spec.Resources.MilliCPU, t.Spec.Resources.Memory = 100, 64<<20
	for _, s := range []state.Secret{{Name: "DATABASE_URL"},
		{Name: "MODEL_API_KEY", Binding: state.Binding{Hosts: []string{"models.example.com"}, Header: "Authorization: Bearer {}"}},
		{Name: "GIT_TOKEN", Binding: state.Binding{Hosts: []string{"git.example.com", "packages.example.com"}, BasicUser: "x-access-token"}},
	} {
		s.Owner, s.UpdatedBy, s.Sealed = Key, Key, []byte("sealed")
		w.add(at, state.SetSecret{Secret: s})
		t.Spec.StoredSecrets = append(t.Spec.StoredSecrets, task.SecretUse{Variable: s.Name, Name: s.Name, Hosts: s.Hosts})
	}
	refused := []task.RefusedHost{{Host: "models.example.com", Reason: task.HostNoSecret, LastAt: at},
		{Host: "git.example.com", Reason: task.HostNotTrusted, LastAt: at}, {Host: "packages.example.com", Reason: task.HostBadCertificate, LastAt: at}}
	w.add(at, state.Submit{Task: t})
	w.add(at, state.Place{Decisions: []state.Decision{{Task: t.ID, Attempt: 1, Node: n.ID, Epoch: n.Epoch}}})
	w.add(at, state.Finish{AttemptID: task.AttemptID{Task: t.ID, Attempt: 1, Epoch: n.Epoch}, StartedAt: at,
		Result: task.Result{Outcome: task.Exited, HasExit: true, ExitCode: 1, RefusedHosts: refused}})
	w.Pages["task-with-secrets"] = "tasks/" + string(t.ID)
}

// load is how busy the cluster is at a time. It is 1 on average.
func (w *workload) load(at time.Time) float64 {
	turn := 2 * math.Pi * w.now.Sub(at).Hours()
	return 1 + 0.3*math.Sin(turn) + 0.15*math.Sin(3*turn)
}

// run places a task that was submitted at a time, and ends it.
func (w *workload) run(j job, id task.ID, at time.Time) {
	nodes, broken := w.nodes, w.failing && w.now.Sub(at) < 15*time.Minute
	if broken {
		nodes = nodes[:len(nodes)-2]
	}
	w.placed++
	node := nodes[w.placed%len(nodes)]
	vary := func(d time.Duration) time.Duration {
		return time.Duration(float64(d) * math.Exp(0.45*w.random.NormFloat64()))
	}
	times := task.Timings{Queued: vary(time.Duration(w.load(at) * float64(12*time.Millisecond))), Create: vary(30 * time.Millisecond), Run: vary(24 * time.Second)}
	r := task.Result{Outcome: task.Exited, HasExit: true, Stdout: streamOf(progress), Stderr: streamOf(""), OutputAddr: "agent",
		Outputs: &task.Outputs{Bytes: int64(len(w.archive)), Entries: 2, SHA256: sha256.Sum256(w.archive)},
		Usage:   task.Usage{CPU: times.Run * 6 / 10, MemoryPeak: 700<<20 + w.random.Int64N(1<<30)}}
	page := "task-succeeded"
	switch luck := w.random.IntN(400); {
	case w.flawless:
	case luck == 0:
		r.Outcome, r.ExitCode, r.Usage.MemoryPeak, page = task.OOMKilled, 137, 2<<30, ""
	case luck < 5, broken && luck < 65:
		r.ExitCode, r.Stderr, page = 1, streamOf(j.failure), "task-failed"
	}
	attempt, started := task.AttemptID{Task: id, Attempt: 1, Epoch: node.Epoch}, at.Add(times.Queued+times.Create)
	w.add(at.Add(times.Queued), state.Place{Decisions: []state.Decision{{Task: id, Attempt: 1, Node: node.ID, Epoch: node.Epoch}}})
	w.add(started, state.Progress{AttemptID: attempt, StartedAt: started})
	w.add(started.Add(times.Run), state.Finish{AttemptID: attempt, Result: r, Timings: times})
	if started.Add(times.Run).After(w.now) {
		page = "task-running"
	}
	if j == jobs[0] && page != "" && w.Pages[page] == "" {
		w.Pages[page] = "tasks/" + string(id)
	}
}

func streamOf(text string) task.Stream {
	return task.Stream{Head: []byte(text), Bytes: int64(len(text)), Kept: int64(len(text)), SHA256: sha256.Sum256([]byte(text))}
}

// batch adds a batch that was submitted some time ago, and starts its items evenly over a period.
func (w *workload) batch(j job, items int, ago, period time.Duration) {
	at := w.now.Add(-ago)
	b := &state.Batch{Template: j.task(at, 0), Name: j.name, Items: items, Parallel: 1000}
	last := len(b.Template.Spec.Command) - 1
	b.Template.ID, b.Template.Spec.Command = b.ID()[:state.BatchIDLength], b.Template.Spec.Command[:last]
	w.storeBatch(at, *b, func(i int) []string { return j.task(at, i).Spec.Command[last:] })
	for i := range items {
		at = at.Add(period / time.Duration(items))
		w.add(at, state.StartItems{Batch: b.ID(), First: i, Items: []state.StartedItem{{Args: j.task(at, i).Spec.Command[last:]}}})
		w.run(j, b.ItemID(i), at)
	}
	w.Pages["batch"] = "batches/" + string(b.ID())
}

func (w *workload) breakDown() {
	at, unfit, lost := w.now.Add(-8*time.Minute), w.nodes[len(w.nodes)-2], w.nodes[len(w.nodes)-1]
	w.add(at, state.SetNode{Node: unfit.ID, Epoch: unfit.Epoch, Unfit: new("the disk of the engine is full")})
	w.add(at, state.LoseNode{Node: lost.ID, Epoch: lost.Epoch})
	w.info.Members = slices.Delete(w.info.Members, 2, 3)
	large := jobs[0].task(at, 1)
	large.Spec.Resources.Memory = 48 << 30
	w.add(at, state.Submit{Task: large})
	w.Pages["task-waiting"], w.Pages["node"] = "tasks/"+string(large.ID), "nodes/"+w.nodes[4].Name
}

// passOn adds a small task that starts on its second node, which sets the first one aside.
func (w *workload) passOn() {
	at := w.now.Add(-time.Minute)
	t := jobs[0].task(at, 2)
	t.Spec.Image, t.Spec.Resources.MilliCPU, t.Spec.Resources.Memory = "mirror.example/tools:1", 100, 64<<20
	place := func(number, node int) task.AttemptID {
		n := w.nodes[node]
		w.add(at, state.Place{Decisions: []state.Decision{{Task: t.ID, Attempt: number, Node: n.ID, Epoch: n.Epoch}}})
		at = at.Add(time.Second)
		return task.AttemptID{Task: t.ID, Attempt: number, Epoch: n.Epoch}
	}
	w.add(at, state.Submit{Task: t})
	first := place(1, 4)
	w.add(at, state.Finish{AttemptID: first, PassOn: true, Result: task.Result{Outcome: task.ImageUnavailable, Reason: "the registry can't be reached"}})
	second := place(2, 3)
	w.add(at, state.Finish{AttemptID: second, StartedAt: at, Disproves: []int32{1}, Result: task.Result{Outcome: task.Exited, HasExit: true}})
	w.Pages["task-passed-on"] = "tasks/" + string(t.ID)
}

// pull adds a small task that waits for its image.
func (w *workload) pull() {
	at, n := w.now.Add(-10*time.Second), w.nodes[0]
	t := jobs[0].task(at, 3)
	t.Spec.Resources.MilliCPU, t.Spec.Resources.Memory = 100, 64<<20
	w.add(at, state.Submit{Task: t})
	w.add(at, state.Place{Decisions: []state.Decision{{Task: t.ID, Attempt: 1, Node: n.ID, Epoch: n.Epoch}}})
	w.pulling = task.AttemptID{Task: t.ID, Attempt: 1, Epoch: n.Epoch}
	w.Pages["task-pulling"] = "tasks/" + string(t.ID)
}

func (s *Scene) resultFiles() []byte {
	var b bytes.Buffer
	archive := tar.NewWriter(&b)
	if err := errors.Join(archive.AddFS(fstest.MapFS{"out/orders.csv": {Data: make([]byte, 180<<10)}, "out/report.json": {Data: make([]byte, 2300)}}), archive.Close()); err != nil {
		s.t.Fatal(err)
	}
	return b.Bytes()
}
