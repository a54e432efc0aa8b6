package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ecs/internal/daemon"
	"ecs/proto/api"
	"ecs/test/chaos/check"
)

const (
	// Of the sandboxClients, the last savingClients have sandboxes that are saved while they run.
	sandboxClients, savingClients = 6, 2
	// pauseWithin is longer than a control node waits for the store, so that clients see its refusals.
	pauseWithin = 20 * second
	// sandboxesWithin limits each of the steps after the faults.
	sandboxesWithin = 2 * time.Minute
	// beyondJumps is a time limit that no jump of a clock reaches.
	beyondJumps = api.Duration((2*mostJump + 2) * time.Hour)
	// keptFiles is how many of its latest files a sandbox keeps, in addition to every tenth.
	keptFiles = 8
)

// ticksFile has the sizes for check.Step.Ticks. It is in a directory that is never saved.
const ticksFile = "/dev/shm/ticks"

// heartbeats is the command that shows the witness when a container runs. Its name lets it start only once in each.
// It also appends to 16 files in turn, and continues where the container before it has stopped.
var heartbeats = api.ExecRequest{Name: "beats", Command: []string{"sh", "-c", `
	mkdir -p /ticks; cd /ticks; touch $(seq 10 25)
	echo $(stat -c %s $(seq 10 25)) >` + ticksFile + `; n=$(cat * | wc -c)
	while :; do
		read up idle </proc/uptime; echo $up
		for i in 1 2 3 4 5 6 7; do echo >>$((10 + n % 16)); n=$((n + 1)); done
		usleep 50000
	done >` + beatFile}}

// notPaused are the codes, in addition to notDone, after which a sandbox must not be paused.
var notPaused = []api.Code{api.CodeStoreFails, api.CodeCannotCommit}

// pauseWork is clients that each change the files of a sandbox, pause it and resume it, again and again.
type pauseWork struct {
	c       *cluster
	clients []*sandboxClient
}

// run runs the clients until working ends.
func (w *pauseWork) run(ctx, working context.Context, seed uint64) {
	for i := range sandboxClients {
		w.clients = append(w.clients, &sandboxClient{c: w.c, number: i, rng: rand.New(rand.NewPCG(seed, uint64(4000+i)))})
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var clients sync.WaitGroup
	for _, s := range w.clients {
		clients.Go(func() {
			_ = until(working, "the end of the faults", func() bool {
				s.round(ctx)
				return false
			})
		})
	}
	<-working.Done()
	defer time.AfterFunc(sandboxesWithin, cancel).Stop()
	clients.Wait()
}

// finish saves all sandboxes, kills all agents and deletes their disks. Then it reads each sandbox once more, and ends it.
func (w *pauseWork) finish(ctx context.Context, m *nemesis) (seen []check.Sandbox) {
	w.each(ctx, "a last save", (*sandboxClient).lastRound)
	for _, n := range w.c.agents() {
		m.one(ctx, wipeFault, n, 0, nil)
	}
	w.each(ctx, "a last resume", (*sandboxClient).resume)
	w.each(ctx, "the cancellation", func(s *sandboxClient, ctx context.Context) bool {
		return s.call(ctx, callWithin, func(ctx context.Context, c *api.Client) error { return c.Sandbox(s.box.ID).Kill(ctx) })
	})
	for _, s := range w.clients {
		seen = append(append(seen, s.ended...), s.box)
	}
	return seen
}

// each lets all clients repeat a step until it succeeds.
func (w *pauseWork) each(ctx context.Context, what string, step func(*sandboxClient, context.Context) bool) {
	ctx, cancel := context.WithTimeout(ctx, sandboxesWithin)
	defer cancel()
	var clients sync.WaitGroup
	for _, s := range w.clients {
		clients.Go(func() {
			if late := until(ctx, what, func() bool { return step(s, ctx) }); late != nil && s.box.Err == "" {
				s.box.Err = errors.Join(late, s.failure).Error()
			}
		})
	}
	clients.Wait()
}

// sandboxClient uses one sandbox at a time. Its methods report whether they have succeeded.
type sandboxClient struct {
	c       *cluster
	number  int
	rng     *rand.Rand
	box     check.Sandbox // without an ID if the client needs a new one
	ended   []check.Sandbox
	attempt int       // the latest that the client has seen
	savedAt time.Time // the latest that the client has seen
	written int       // the number of its writes
	failure error     // of the last call that failed
}

func (s *sandboxClient) saves() bool { return s.number >= sandboxClients-savingClients }

// work makes the sandbox run, and changes some files.
func (s *sandboxClient) work(ctx context.Context) bool {
	if !s.resume(ctx) {
		return false
	}
	for range 1 + s.rng.IntN(3) {
		pauseFor(ctx, time.Duration(s.rng.IntN(700))*time.Millisecond)
		if !s.write(ctx) {
			return false
		}
	}
	return true
}

// lastRound leaves the sandbox paused, or running with a recent periodic save.
func (s *sandboxClient) lastRound(ctx context.Context) bool {
	if !s.saves() {
		return s.round(ctx)
	}
	return s.work(ctx) && s.savedAt.After(s.box.Attempts[s.attempt].Placed) && time.Since(s.savedAt).Abs() < 5*second
}

func (s *sandboxClient) round(ctx context.Context) bool {
	if worked := s.work(ctx); !worked || s.saves() && s.rng.IntN(12) > 0 {
		return worked
	}
	paused := s.pause(ctx)
	if s.rng.IntN(3) == 0 { // the others resume at once, while the old container may still exist
		pauseFor(ctx, time.Duration(s.rng.IntN(4000))*time.Millisecond)
	}
	return paused
}

// call makes one call through any control node.
func (s *sandboxClient) call(ctx context.Context, within time.Duration, do func(context.Context, *api.Client) error) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	err := do(ctx, s.c.controls()[s.rng.IntN(len(controlZones))].client)
	if err != nil {
		s.failure = err
	}
	return err == nil
}

func (s *sandboxClient) record(step check.Step) {
	step.Return, step.Attempt = daemon.Boottime(), s.attempt
	s.box.Steps = append(s.box.Steps, step)
}

func (s *sandboxClient) open(ctx context.Context) bool {
	lease := []time.Duration{10 * second, 25 * second}[s.number%2]
	request := api.TaskRequest{Image: image, Idle: true, Lease: api.Duration(lease), Resources: api.Resources{Memory: 64 << 20},
		Timeouts: api.Timeouts{Queue: beyondJumps, Run: beyondJumps, Total: beyondJumps}}
	if s.saves() {
		request.SaveEvery = new(api.Duration(second))
	}
	return s.call(ctx, callWithin, func(ctx context.Context, c *api.Client) error {
		t, err := c.Submit(ctx, request, api.SubmitOptions{Key: fmt.Sprintf("s%d-%d", s.number, len(s.ended))})
		if err == nil {
			s.box, s.attempt = check.Sandbox{ID: t.ID, Lease: lease, Attempts: make(map[int]check.Attempt)}, 0
		}
		return err
	})
}

// look reads the sandbox's task. It returns nil only if ctx has ended.
func (s *sandboxClient) look(ctx context.Context) (t *api.Task) {
	get := func(ctx context.Context, c *api.Client) (err error) {
		t, err = c.Get(ctx, s.box.ID)
		return err
	}
	if until(ctx, "the task", func() bool { return s.call(ctx, 2*second, get) }) != nil {
		return nil
	}
	s.note(t)
	if !t.SavedAt.IsZero() && !t.SavedAt.Equal(s.savedAt) {
		s.savedAt = t.SavedAt
		s.record(check.Step{Kind: check.Saved, Result: check.OK, SavedAt: t.SavedAt})
	}
	return t
}

func (s *sandboxClient) note(t *api.Task) {
	for _, a := range recordOf(t).Attempts {
		s.box.Attempts[a.Number], s.attempt = a, a.Number
	}
}

func pausedOnRequest(t *api.Task) bool {
	return t.Paused != nil && t.Paused.Cause == api.PauseRequested
}

// resume makes the sandbox run, and reads its files.
func (s *sandboxClient) resume(ctx context.Context) bool {
	if s.box.ID == "" && !s.open(ctx) {
		return false
	}
	t := s.look(ctx)
	switch {
	case t == nil:
		return false
	case t.Finished():
		s.record(check.Step{Kind: check.Ended, Result: check.OK})
		s.ended, s.box = append(s.ended, s.box), check.Sandbox{}
		return false
	case pausedOnRequest(t):
		s.record(check.Step{Kind: check.Paused, Result: check.OK})
	}
	return s.call(ctx, callWithin, func(ctx context.Context, c *api.Client) (err error) {
		if t.Paused != nil {
			_, err = c.Sandbox(t.ID).Resume(ctx, 0)
		}
		if err == nil {
			_, err = c.Sandbox(t.ID).Start(ctx, heartbeats)
		}
		return err
	}) && s.look(ctx) != nil && s.list(ctx)
}

// shell runs a script. It counts as answered only if it is certain in which attempt it ran.
func (s *sandboxClient) shell(ctx context.Context, script string) (output string, answered bool) {
	before := s.attempt
	answered = s.call(ctx, callWithin, func(ctx context.Context, c *api.Client) error {
		e, err := c.Sandbox(s.box.ID).Run(ctx, api.ExecRequest{Command: []string{"sh", "-ec", "mkdir -p /files; cd /files; " + script}})
		if err != nil {
			return err
		}
		if e.ExitCode == nil || *e.ExitCode != 0 {
			return fmt.Errorf("the command %q has failed: %+v", script, e.Stderr)
		}
		output = e.Stdout.Data
		return nil
	})
	return output, answered && s.look(ctx) != nil && s.attempt == before
}

func (s *sandboxClient) list(ctx context.Context) bool {
	step := check.Step{Kind: check.List, Result: check.OK, Call: daemon.Boottime(), Files: make(map[string]string)}
	output, answered := s.shell(ctx, fmt.Sprintf("until [ -s %s ]; do usleep 10000; done; cat %[1]s; ls | xargs -r sha256sum", ticksFile))
	if answered {
		ticks, sums, _ := strings.Cut(output, "\n")
		for _, size := range strings.Fields(ticks) {
			n, _ := strconv.Atoi(size) // the check refuses the 0 of a damaged line
			step.Ticks = append(step.Ticks, n)
		}
		for line := range strings.Lines(sums) {
			sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
			step.Files[name] = sum
		}
		s.record(step)
	}
	return answered
}

// write creates a file, which appears whole or not at all. It usually removes one that an earlier pause has saved.
func (s *sandboxClient) write(ctx context.Context) bool {
	s.written++
	name, lines := fmt.Sprint("f", s.written), s.rng.IntN(5000)
	line := s.box.ID + name
	step := check.Step{Kind: check.Write, Result: check.Unknown, Call: daemon.Boottime(),
		Files: map[string]string{name: fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Repeat(line+"\n", lines))))}}
	script := fmt.Sprintf("yes %s | head -n %d >.%s; mv .%[3]s %[3]s", line, lines, name)
	if old := s.written - keptFiles; old > 0 && old%10 != 0 {
		step.Files[fmt.Sprint("f", old)] = ""
		script += fmt.Sprint("; rm -f f", old)
	}
	if _, answered := s.shell(ctx, script); answered {
		step.Result = check.OK
	}
	s.record(step)
	return step.Result == check.OK
}

func (s *sandboxClient) pause(ctx context.Context) bool {
	step := check.Step{Kind: check.Pause, Result: check.Unknown, Call: daemon.Boottime()}
	within := pauseWithin
	if s.rng.IntN(8) == 0 { // like a client whose connection breaks at any step of the pause
		within = time.Duration(1+s.rng.IntN(150)) * time.Millisecond
	}
	s.call(ctx, within, func(ctx context.Context, c *api.Client) error {
		t, err := watchSending(ctx, c.Sandbox(s.box.ID).Pause)
		switch p, refused := errors.AsType[*api.Problem](err); {
		case err == nil && pausedOnRequest(t):
			s.note(t)
			step.Result = check.OK
		case err == nil, resultOf(check.Pause, err) == check.Failed, refused && slices.Contains(notPaused, p.Code):
			step.Result = check.Failed // without an error, the answer says that the container was lost before
		}
		return err
	})
	s.record(step)
	return step.Result == check.OK
}
