package container

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/agent/runtime/fence"
	"ecs/internal/task"
)

// After a restart, the agent removes the containers that none of its attempts needs. Only an attempt's record file
// tells it which warm container that attempt was given. The test covers two problems with this file:
//
//   - The file is corrupt. The warm container then seems to have no attempt, and is removed.
//   - Reading the file fails. No warm container is removed then, because any of them might be the attempt's.
func TestUnreadableRecords(t *testing.T) {
	r := NewManager(Config{Dirs: NewDirs(t.TempDir(), "")})
	mine, other := task.AttemptID{Task: "mine", Attempt: 1, Epoch: 2}, task.AttemptID{Task: "other", Attempt: 1, Epoch: 2}
	homeOf := func(tok task.AttemptID) Dir {
		path := r.cfg.Dirs.root + "/" + DirPrefix(tok) + string(tok.Task)
		return Dir{path, path + recordSuffix}
	}
	warm := func(id string) Summary {
		return Summary{ID: id, AttemptID: task.AttemptID{Task: task.ID(warmPrefix + id)}}
	}
	found := []Summary{warm("p1"), warm("p2"), {ID: "m", AttemptID: mine}, {ID: "o", AttemptID: other}}
	claims := func(tok task.AttemptID) bool { return tok == mine }
	expect := func(what string, fails bool, want ...string) {
		t.Helper()
		got, err := r.unclaimed(found, claims)
		if !slices.Equal(got, want) || (err != nil) != fails {
			t.Errorf("%s: got %v, %v; want %v", what, got, err, want)
		}
	}
	if err := homeOf(mine).write(Record{Container: "p1"}); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(homeOf(other).Path+recordSuffix, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	expect("another's record is empty", false, "p2", "o")
	if err := os.Truncate(homeOf(mine).Path+recordSuffix, 0); err != nil {
		t.Fatal(err)
	}
	expect("the record is empty", false, "p1", "p2", "o")
	if err := errors.Join(homeOf(mine).Remove(), os.Mkdir(homeOf(mine).record, 0o700)); err != nil {
		t.Fatal(err)
	}
	expect("the record can't be read", true, "o")
	if err := r.cfg.Dirs.Sweep(claims); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(homeOf(other).Path + recordSuffix); err == nil {
		t.Error("the other attempt's record is left")
	}
}

// A warm container has a directory on the host. The directory is mounted in the container, so it is not renamed when
// the container is given to an attempt. Despite the old name, Dirs must treat it as the attempt's directory when it
// looks up or cleans up directories.
func TestWarmDirectoryBecomesAnAttempts(t *testing.T) {
	h := NewDirs(t.TempDir(), os.Args[0])
	mine, other := task.AttemptID{Task: "a.b", Attempt: 1, Epoch: 2}, task.AttemptID{Task: "other", Attempt: 1, Epoch: 2}
	given := map[task.AttemptID]Dir{}
	for _, tok := range []task.AttemptID{mine, other} {
		plan, err := h.Plan(task.AttemptID{Task: task.ID(warmPrefix + tok.Task)}, task.Shape{})
		warm := plan.Dir
		if err == nil {
			err = warm.write(Record{Container: string(tok.Task)})
		}
		if err == nil {
			given[tok], err = h.assign(warm, tok)
		}
		if err != nil || given[tok].Path != warm.Path {
			t.Fatalf("got %+v, %v, want the directory %s", given[tok], err, warm.Path)
		}
	}
	if err := h.Sweep(func(tok task.AttemptID) bool { return tok == mine }); err != nil {
		t.Fatal(err)
	}
	if found, rec, err := h.find(mine); err != nil || found != given[mine] || rec.Container != "a.b" {
		t.Errorf("got %+v, %+v, %v, want %+v", found, rec, err, given[mine])
	}
	if _, err := os.Stat(filepath.Join(given[mine].Path, initwire.Binary)); err != nil {
		t.Error(err)
	}
	if left := RelatedPaths(given[other].Path); len(left) != 0 {
		t.Errorf("got %v left of an attempt that is not kept", left)
	}
	if left := RelatedPaths(given[mine].Path); len(left) != 2 {
		t.Errorf("got %v, want a directory and a record", left)
	}
	if err := given[mine].Remove(); err != nil || len(RelatedPaths(given[mine].Path)) != 0 {
		t.Errorf("got %v, %v, want nothing left", RelatedPaths(given[mine].Path), err)
	}
}

// The Manager remembers which attempt runs in each warm container. When the agent no longer needs an attempt, the
// Manager must forget that assignment, and report the attempt's container as one to remove.
func TestClaimsEnd(t *testing.T) {
	r := NewManager(Config{Dirs: NewDirs(t.TempDir(), "")})
	place, owner := task.AttemptID{Task: warmPrefix + "p"}, task.AttemptID{Task: "t", Attempt: 1, Epoch: 1}
	found := []Summary{{ID: "p", AttemptID: place}}
	r.warmAttempts.bind(place, owner)
	for _, claimed := range []bool{true, false} {
		ids, err := r.unclaimed(found, func(tok task.AttemptID) bool { return claimed && tok == owner })
		if _, known := r.warmAttempts.lookUp(place); err != nil || known != claimed || (len(ids) == 0) != claimed {
			t.Errorf("claimed %v: got %v, %v, known %v", claimed, ids, err, known)
		}
	}
}

// warmState.claim must report whether a call is the first one. Bind calls claim when it gives a warm container to an
// attempt, and needs that result if it fails:
//
//   - If this was the first claim, no attempt uses the container. The Manager forgets it, so it is removed.
//   - Otherwise the Manager must keep the container, because the attempt that claimed it first may be using it.
func TestFailedBindLeavesNoClaim(t *testing.T) {
	b := &warmState{gone: make(chan struct{})}
	if usable, first := b.claim(); !usable || !first {
		t.Errorf("first: got %v, %v", usable, first)
	}
	if usable, first := b.claim(); usable || first {
		t.Errorf("second: got %v, %v; the claim may be the first's", usable, first)
	}
	b = &warmState{gone: make(chan struct{})}
	b.markGone()
	if usable, first := b.claim(); usable || !first {
		t.Errorf("ended: got %v, %v; want the claim dropped", usable, first)
	}
}

// fakeFence is a Fence that stores the deadlines passed to Add, and counts the calls to Renew.
type fakeFence struct {
	Fence
	adds   []time.Duration
	answer error
	holds  time.Duration

	renewals int
}

func (f *fakeFence) Add(_ context.Context, e fence.Entry) error {
	f.adds = append(f.adds, e.Deadline)
	return f.answer
}

func (f *fakeFence) ConfirmedDeadline(string) time.Duration { return f.holds }

func TestFenceConfirmsWhatItDoesNotNearlyKnow(t *testing.T) {
	bad := errors.New("bad")
	for name, tt := range map[string]struct {
		// remaining is the time from now until the container's new deadline.
		remaining time.Duration
		// lag is the new deadline minus the last deadline that the fence has confirmed.
		lag    time.Duration
		answer error
		asked  bool
		want   error
	}{
		"as confirmed":     {remaining: time.Hour},
		"some beats later": {remaining: time.Hour, lag: fenceLag},
		"much later":       {remaining: time.Hour, lag: fenceLag + 1, asked: true},
		"near":             {remaining: fencedFor + time.Second, lag: time.Second, asked: true},
		"unhealthy":        {remaining: time.Hour, lag: time.Hour, asked: true},
		"refused":          {remaining: time.Hour, lag: time.Hour, answer: bad, asked: true, want: bad},
		"ended": {remaining: time.Hour, lag: time.Hour, answer: fence.ErrEnded, asked: true,
			want: runtime.ErrWarmGone},
	} {
		end := fence.Boottime() + tt.remaining
		f := &fakeFence{holds: end - tt.lag, answer: tt.answer}
		c := fakeContainer(t, fakeBackend{}, f)
		c.lease.extend(end + task.OuterFenceAhead)
		if err := c.lease.updateFence(t.Context()); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
		if asked := slices.Equal(f.adds, []time.Duration{end}); asked != tt.asked || f.renewals == 0 != tt.asked {
			t.Errorf("%s: got questions %v and %d renewals", name, f.adds, f.renewals)
		}
	}
}

func (f *fakeFence) Renew(string, time.Duration) { f.renewals++ }

// A warm container is bound once it has been given to an attempt. From then until Start is called, lease renewals must
// be sent neither to ecs-init nor to the fence. They would be needless, because Start sends the current lease to both.
func TestBoundContainerHearsOfItsLeaseWithItsStartRequest(t *testing.T) {
	end := fence.Boottime() + time.Hour
	for name, tt := range map[string]struct {
		bound bool
		phase phase
		told  bool
	}{
		"warm":    {told: true},
		"bound":   {bound: true},
		"begins":  {bound: true, phase: starting, told: true},
		"running": {bound: true, phase: running, told: true},
	} {
		f := &fakeFence{}
		l := newInitConn(nil)
		c := fakeContainer(t, fakeBackend{}, f)
		c.warm, c.mu.phase = &warmState{bound: tt.bound}, tt.phase
		c.link.conn.Store(l)
		c.Renew(end)
		if told := l.mu.lease != 0; told != tt.told || (f.renewals == 1) != tt.told || c.lease.end() != end {
			t.Errorf("%s: init told %t, fence told %d times, lease %s; want told %t", name, told, f.renewals, c.lease.end(), tt.told)
		}
	}
}

// If a container's start is cancelled while the agent is sending the StartRequest, ecs-init never receives the rest of
// that request.
func TestCutStartRequestIsNeverCompleted(t *testing.T) {
	ours, theirs := connect(t)
	l := newInitConn(ours)
	// Start the goroutine that writes queued messages to ecs-init. For a warm container, this goroutine is already
	// running when the start request is sent, because ecs-init connects before the container gets a task.
	go l.write()
	ctx, cancel := context.WithCancel(t.Context())
	sent := make(chan error, 1)
	// The request is larger than the socket's buffer, so sending it blocks.
	request := initwire.StartRequest{Argv: []string{"sh"}, Input: make([]byte, initwire.KindStartRequest.MaxPayload()-1000)}
	go func() { sent <- l.resume(ctx, initwire.Position{}, request) }()
	in := initwire.NewReader(theirs)
	if f, err := in.Next(); err != nil || f.Kind != initwire.KindResume {
		t.Fatalf("got %v, %v", f.Kind, err)
	}
	cancel()
	// The cancellation must abort the blocked write promptly, even if another message (here a lease renewal) is queued.
	l.renew(time.Minute)
	select {
	case err := <-sent:
		if err == nil {
			t.Fatal("got no error")
		}
	case <-time.After(writeTimeout / 2):
		t.Fatal("the write was not interrupted")
	}
	read := make(chan []byte, 1)
	go func() {
		rest, _ := io.ReadAll(theirs) // The error is ignored, because the test checks only the bytes received.
		read <- rest
	}()
	l.renew(time.Hour)
	l.close()
	rest := <-read
	if len(rest) == 0 || bytes.ContainsFunc(rest[len(rest)/2:], func(r rune) bool { return r != 0 }) {
		t.Errorf("got %d bytes, want the input's zeros to the end, no lease after them", len(rest))
	}
}
