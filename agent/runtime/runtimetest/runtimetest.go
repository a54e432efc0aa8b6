// Package runtimetest has the conformance tests of package runtime. Every implementation
// of Runtime passes them, so that the agent can be tested with a fake that behaves like
// the real one.
package runtimetest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// Harness is an engine under test, fresh for each test.
type Harness struct {
	// Runtime and Other are two agents on the same engine.
	Runtime, Other runtime.Runtime
	// Restart ends the process of Runtime's agent, as a kill would, and returns the
	// Runtime of its next process. Everything made before no longer writes to any sink,
	// and its containers can be adopted. It may be called again.
	Restart func(t *testing.T) runtime.Runtime
	// Now reads the clock of leases.
	Now func() time.Duration
	// Image has a program that runs scripts of the steps print, eprint, echo, bytes,
	// lines, spew, cat, exit, sleep, burn, alloc, signal, trap and oom, separated by ";" (see
	// test/images/prog).
	Image runtime.Image
	// Network is given to every container, unless it is empty.
	Network task.Network
	// Program returns the command that runs a script.
	Program func(script ...string) []string
	// Leave returns an image and a command that writes files with their directories,
	// prints "left" and sleeps.
	Leave func(sleep string, files ...File) (runtime.Image, []string)
	// Missing is a command that the image does not have.
	Missing []string
	// Strike kills or removes a container like another client of the engine.
	Strike func(t *testing.T, tok task.AttemptID, how Strike)
	// KillWarm kills every warm container of Runtime's agent, and every bound one
	// that was not started, like another client of the engine.
	KillWarm func(t *testing.T)
	// Count returns how many containers Runtime's agent has on the engine.
	Count func(t *testing.T) int
}

// Strike is something that another client of the engine does to a container.
type Strike string

// The kinds of Strike.
const (
	KillIt   Strike = "kill"
	RemoveIt Strike = "remove"
)

// timeout limits each single wait of a test.
const timeout = time.Minute

// clocked are the tests that compare durations closely. They do not run in parallel with the other tests.
var clocked = []string{"TimesAreTheProgramsOwn", "UsageIsReported", "LeaseEnds", "RunLimit", "WarmRunsOneAttempt", "WarmEndsWithItsLease"}

// Run runs the tests, most of them in parallel. fresh is called once for each test.
func Run(t *testing.T, fresh func(*testing.T) Harness) {
	tests := []struct {
		name string
		run  func(*testing.T, Harness)
	}{
		{"ExitCodes", exitCodes},
		{"ProgramThatSignalEnded", signalEnded},
		{"NoSuchCommand", noSuchCommand},
		{"BadUser", badUser},
		{"OutOfMemory", outOfMemory},
		{"OutputIsExact", outputIsExact},
		{"LinesStayInOrder", linesStayInOrder},
		{"OutputBeyondTheCap", outputBeyondTheCap},
		{"StalledReaderLosesNothing", stalledReader},
		{"TimesAreTheProgramsOwn", times},
		{"UsageIsReported", usage},
		{"StatsOfWarmAndAdoptedContainers", stats},
		{"KillEndsAndIsIdempotent", killIsIdempotent},
		{"KilledBeforeStart", killedBeforeStart},
		{"StartAsksWhetherItMay", startAsks},
		{"WaitEndsWithItsContext", waitEndsWithContext},
		{"RemoveIsIdempotentInAnyState", removeAnyState},
		{"CreateReplacesWhatWasLeft", createReplaces},
		{"ReapSparesTheClaimedAndTheForeign", reap},
		{"KilledFromOutside", killedFromOutside},
		{"RemovedFromOutside", removedFromOutside},
		{"FastExits", fastExits},
		{"AdoptLosesNothing", adoptLosesNothing},
		{"AdoptAfterTheEnd", adoptAfterTheEnd},
		{"AShortStreamIsThereAgain", aShortStreamIsThereAgain},
		{"AdoptedIsKilled", adoptedIsKilled},
		{"NothingToAdopt", nothingToAdopt},
		{"LeaseEnds", leaseEnds},
		{"RenewedLease", renewedLease},
		{"RenewedBeforeStart", renewedBeforeStart},
		{"RunLimit", runLimit},
		{"Grace", grace},
		{"InlineInput", inlineInput},
		{"NoInput", noInput},
		{"OpenInput", openInput},
		{"OpenInputIsAdopted", openInputIsAdopted},
		{"Signals", signals},
		{"ResizeIsHarmless", resizeIsHarmless},
		{"SentFilesAreUnpacked", sentFilesAreUnpacked},
		{"FilesAreCollected", filesAreCollected},
		{"WrittenBytesAreCounted", writtenBytes},
		{"FilesBeyondALoopOfLinks", filesBehindALoop},
		{"OutputsAreCreatedOnRequest", outputsAreCreated},
		{"FilesAreCutAtAnEntry", filesAreCutAtAnEntry},
		{"FilesAfterAKill", filesAfterAKill},
		{"FilesAfterARestart", filesAfterARestart},
		{"CopyEndsWithItsContext", copyEndsWithItsContext},
		{"WarmRunsOneAttempt", warmRunsOne},
		{"WarmIsBoundOnce", warmIsBoundOnce},
		{"WarmOutlivesABadRequest", warmOutlivesABadRequest},
		{"WarmThatEnded", warmThatEnded},
		{"WarmEndsWithItsLease", warmEndsWithItsLease},
		{"WarmIsReapedAfterARestart", warmAfterRestart},
		{"BoundStaysWithItsAttempt", boundStaysWithItsAttempt},
		{"BoundIsKilledBeforeStart", boundIsKilledBeforeStart},
		{"BoundStartAsks", boundStartAsks},
		{"WarmIsRemoved", warmIsRemoved},
		{"Probe", probe},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if !slices.Contains(clocked, tt.name) {
				t.Parallel()
			}
			h := fresh(t)
			tt.run(t, h)
			if n := h.Count(t); n != 0 {
				t.Errorf("containers left: got %d, want 0", n)
			}
		})
	}
}

// attempt is one container of a test.
type attempt struct {
	t          *testing.T
	h          Harness
	ctx        context.Context
	tok        task.AttemptID
	c          runtime.Container
	stdout     *capture
	stderr     *capture
	checkStart func() error
	tar        string // the start request's
	// deadline is the start request's; nil: no lease.
	deadline func() time.Duration
	spec     task.Spec
}

// spec returns a small task.
func spec(h Harness, script ...string) task.Spec {
	return task.Spec{Command: h.Program(script...), Resources: task.Resources{Memory: 64 << 20}}.WithDefaults(task.V2, true)
}

var numbers atomic.Int64

func newAttemptID() task.AttemptID {
	return task.AttemptID{Task: task.ID(fmt.Sprintf("t%d-%d", time.Now().UnixNano(), numbers.Add(1))), Attempt: 1, Epoch: 7}
}

// create makes a container. The test removes it.
func create(t *testing.T, h Harness, s task.Spec) *attempt {
	t.Helper()
	a := prepare(t, h)
	if err := a.create(s, a.stdout); err != nil {
		t.Fatalf("create: %v", err)
	}
	return a
}

func prepare(t *testing.T, h Harness) *attempt {
	return &attempt{t: t, h: h, ctx: t.Context(), tok: newAttemptID(), stdout: newCapture(1 << 20), stderr: newCapture(1 << 20)}
}

// create makes the container, with stdout going to the given writer.
func (a *attempt) create(s task.Spec, stdout io.Writer) error {
	s.Network = cmp.Or(a.h.Network, s.Network)
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	c, err := a.h.Runtime.Create(ctx, runtime.StartRequest{AttemptID: a.tok, CID: "conformance", Spec: s, Image: a.h.Image, Tar: a.tar,
		Output: runtime.Sink{Stdout: stdout, Stderr: a.stderr}, Deadline: a.deadline, CheckStart: a.checkStart})
	a.spec = s
	if err == nil {
		a.c = c
	}
	return err
}

func (a *attempt) start() *attempt {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	if err := a.c.Start(ctx); err != nil {
		a.t.Fatalf("start: %v", err)
	}
	return a
}

func (a *attempt) wait() (runtime.Exit, error) {
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	return a.c.Wait(ctx)
}

// exit waits for the program's end and expects it to be known.
func (a *attempt) exit() runtime.Exit {
	a.t.Helper()
	exit, err := a.wait()
	if err != nil {
		a.t.Fatalf("wait: %v", err)
	}
	return exit
}

func (a *attempt) kill() {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	if err := a.c.Kill(ctx); err != nil {
		a.t.Errorf("kill: %v", err)
	}
}

func (a *attempt) remove() {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.ctx, timeout)
	defer cancel()
	if err := a.c.Remove(ctx); err != nil {
		a.t.Errorf("remove: %v", err)
	}
}

// until waits until stdout begins with text.
func (a *attempt) until(text string) {
	a.t.Helper()
	select {
	case <-a.stdout.has(text):
	case <-time.After(timeout):
		a.t.Fatalf("the program did not write %q", text)
	}
}

// run runs a script and removes the container.
func run(t *testing.T, h Harness, script ...string) (*attempt, runtime.Exit) {
	t.Helper()
	a := create(t, h, spec(h, script...)).start()
	exit := a.exit()
	a.remove()
	return a, exit
}

// capture is a sink like the agent's: it keeps the first bytes, counts and hashes all,
// and never blocks. Except for has, it is only read after the last write.
type capture struct {
	cap    int
	kept   bytes.Buffer
	bytes  int64
	hash   hash.Hash
	onByte func() // called at every write, if set

	mu     sync.Mutex
	wanted string
	found  chan struct{}
}

func newCapture(limit int) *capture { return &capture{cap: limit, hash: sha256.New()} }

func (c *capture) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes += int64(len(b))
	c.hash.Write(b)
	if space := c.cap - c.kept.Len(); space > 0 {
		c.kept.Write(b[:min(space, len(b))])
	}
	if c.onByte != nil {
		c.onByte()
	}
	c.lookLocked()
	return len(b), nil
}

// has returns a channel that is closed once stdout begins with text.
func (c *capture) has(text string) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wanted, c.found = text, make(chan struct{})
	found := c.found
	c.lookLocked()
	return found
}

func (c *capture) lookLocked() {
	if c.found != nil && strings.HasPrefix(c.kept.String(), c.wanted) {
		close(c.found)
		c.found = nil
	}
}
