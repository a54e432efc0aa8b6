package lease

import (
	"context"
	"errors"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
)

// fenced is the time after the last contact by which an attempt with the default lease
// must have ended.
const fenced = task.DefaultLease - task.FenceAhead

type noPool struct{}

func (noPool) Extend(time.Duration) {}
func (noPool) Lapse()               {}

func newLease(now func() time.Duration) *Lease { return New(now, noPool{}, nil, nil) }

func TestLeaseDeadlines(t *testing.T) {
	const long = time.Minute
	for _, tc := range []struct {
		name    string
		length  time.Duration
		renewed time.Duration // when the last answered heartbeat was sent
		at      time.Duration
		want    bool
	}{
		{"just before", task.DefaultLease, 0, 8*time.Second - 1, true},
		{"at the deadline", task.DefaultLease, 0, 8 * time.Second, false},
		{"renewed, just before", task.DefaultLease, 3 * time.Second, 11*time.Second - 1, true},
		{"renewed, at the deadline", task.DefaultLease, 3 * time.Second, 11 * time.Second, false},
		{"shorter than the registration's", time.Second, 0, 8*time.Second - 1, true},
		{"longer, after the registration's", long, 0, 30 * time.Second, true},
		{"longer, just before", long, 0, 58*time.Second - 1, true},
		{"longer, at the deadline", long, 0, 58 * time.Second, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var now time.Duration
			l := newLease(func() time.Duration { return now })
			_, void := l.Begin()
			if !l.Welcome(void, 7, 0, task.DefaultLease) {
				t.Fatal("the welcome was refused, want it accepted")
			}
			var lapsed error
			tok := task.AttemptID{Task: "t", Attempt: 1, Epoch: 7}
			if !l.Hold(tok, tc.length, func(err error) { lapsed = err }) {
				t.Fatal("got no hold, want one")
			}
			now = tc.renewed
			if !l.Renew(7, tc.renewed) {
				t.Fatal("got no renewal, want one")
			}
			now = tc.at
			if got := l.Holds(tok); got != tc.want {
				t.Errorf("got held %t, want %t", got, tc.want)
			}
			if got := errors.Is(lapsed, ErrLapsed); got == tc.want {
				t.Errorf("got abandoned %t, want %t", got, !tc.want)
			}
			if epoch, _ := l.Begin(); (epoch == 7) != (tc.at < tc.renewed+fenced) {
				t.Errorf("got epoch %d to resume at %s", epoch, tc.at)
			}
		})
	}
}

func TestLeaseTakesOnlyWhatIsOfItsEpoch(t *testing.T) {
	l := newLease(func() time.Duration { return 0 })
	ignore := func(error) {}
	if l.Hold(task.AttemptID{Task: "t", Attempt: 1}, task.DefaultLease, ignore) {
		t.Error("got a hold without a registration, want none")
	}
	_, void := l.Begin()
	if l.Welcome(void, 0, 0, task.DefaultLease) {
		t.Error("epoch 0 was accepted, want it refused")
	}
	if !l.Welcome(void, 7, 0, task.DefaultLease) || l.Welcome(void, 8, 0, task.DefaultLease) {
		t.Error("want epoch 7 accepted and then no other")
	}
	if l.Hold(task.AttemptID{Task: "t", Attempt: 1, Epoch: 6}, task.DefaultLease, ignore) {
		t.Error("got a hold of another epoch, want none")
	}
	if l.Renew(6, 0) {
		t.Error("got a renewal of another epoch, want none")
	}
	l.Revoke()
	if epoch, fresh := l.Begin(); epoch != 0 || wait.IsClosed(fresh) || !wait.IsClosed(void) {
		t.Errorf("got epoch %d after it was revoked, want a new registration", epoch)
	}
}

// A recovered cluster places an attempt that it does not know elsewhere when its old
// lease is over. The registration that reports this must not extend that lease.
func TestForgottenAttemptsGetNoNewLease(t *testing.T) {
	now := time.Duration(0)
	l := newLease(func() time.Duration { return now })
	_, void := l.Begin()
	l.Welcome(void, 7, 0, task.DefaultLease)
	var ended [2]error
	var extended [2]time.Duration
	attemptIDs := []task.AttemptID{{Task: "kept", Attempt: 1, Epoch: 7}, {Task: "forgotten", Attempt: 1, Epoch: 7}}
	for i, tok := range attemptIDs {
		l.Hold(tok, 5*time.Minute, func(err error) { ended[i] = err })
		l.Bind(tok, func(end time.Duration) { extended[i] = end })
		extended[i] = 0
	}
	now = time.Minute
	_, void = l.Begin()
	if !l.Welcome(void, 8, now, task.DefaultLease, attemptIDs[1]) {
		t.Fatal("the welcome was refused, want it accepted")
	}
	if ended[0] != nil || !l.Holds(attemptIDs[0]) || extended[0] == 0 {
		t.Errorf("got %v, extended to %s, want the known attempt to continue", ended[0], extended[0])
	}
	if !errors.Is(ended[1], ErrForgotten) || l.Holds(attemptIDs[1]) || extended[1] != 0 {
		t.Errorf("got %v, extended to %s, want the other one abandoned without a longer lease", ended[1], extended[1])
	}
}

func TestResumptionIsNoContact(t *testing.T) {
	now := time.Second
	l := newLease(func() time.Duration { return now })
	_, void := l.Begin()
	l.Welcome(void, 7, now, task.DefaultLease)
	now += 7 * time.Second
	epoch, void := l.Begin()
	if !l.Welcome(void, epoch, now, task.DefaultLease) {
		t.Fatal("got no resumption, want one")
	}
	if _, age := l.State(); age != 7*time.Second {
		t.Errorf("got contact %s ago, want 7s: a welcome needs no leadership", age)
	}
}

func TestLapseVoidsTheHelloThatNamedIt(t *testing.T) {
	var now time.Duration
	l := newLease(func() time.Duration { return now })
	_, void := l.Begin()
	l.Welcome(void, 7, 0, task.DefaultLease)
	l.Hold(task.AttemptID{Task: "t", Attempt: 1, Epoch: 7}, time.Minute, func(error) {})
	now = 20 * time.Second
	epoch, void := l.Begin()
	if epoch != 0 || wait.IsClosed(void) {
		t.Fatalf("got epoch %d, void %t, want a new registration to begin", epoch, wait.IsClosed(void))
	}
	now = time.Minute
	if l.Welcome(void, 8, 19*time.Second, task.DefaultLease) || !wait.IsClosed(void) {
		t.Error("accepted a welcome for a Hello that names an attempt which has lapsed since")
	}
}

func TestAnswerThatComesAfterTheDeadlineSavesNothing(t *testing.T) {
	now := time.Duration(0)
	l := newLease(func() time.Duration { return now })
	_, void := l.Begin()
	l.Welcome(void, 7, 0, task.DefaultLease)
	lapsed := error(nil)
	tok := task.AttemptID{Task: "t", Attempt: 1, Epoch: 7}
	if !l.Hold(tok, task.DefaultLease, func(err error) { lapsed = err }) {
		t.Fatal("got no hold, want one")
	}
	now = fenced + time.Millisecond
	if l.Renew(7, fenced-time.Second) || !errors.Is(lapsed, ErrLapsed) || !wait.IsClosed(void) || l.Holds(tok) || l.Release(tok) {
		t.Errorf("got a lease that continues, want it lapsed: %v", lapsed)
	}
}

func TestALongLeaseReachesItsContainerInSteps(t *testing.T) {
	const heartbeats = 600
	for _, tc := range []struct {
		length, early time.Duration
		most          int
	}{
		{task.DefaultLease, 0, heartbeats + 1},
		{30 * time.Second, 0, heartbeats + 1},
		{5 * time.Minute, 10 * time.Second, heartbeats / 9},
	} {
		var now, told time.Duration
		l, id, calls := newLease(func() time.Duration { return now }), task.AttemptID{Task: "t", Attempt: 1, Epoch: 7}, 0
		_, void := l.Begin()
		l.Welcome(void, 7, 0, task.DefaultLease)
		l.Hold(id, tc.length, func(err error) { t.Error(err) })
		l.Bind(id, func(end time.Duration) { told, calls = end, calls+1 })
		for range heartbeats {
			now += task.Heartbeat
			l.Renew(7, now)
			if end := now + tc.length; told > end || told < end-tc.early {
				t.Fatalf("%s: the container's lease ends at %s, want %s or up to %s earlier", tc.length, told, end, tc.early)
			}
		}
		if calls > tc.most {
			t.Errorf("%s: the container was woken %d times, want at most %d", tc.length, calls, tc.most)
		}
		end := now + tc.length
		now += tc.length/2 + time.Second
		once, cancel := context.WithCancel(t.Context())
		cancel()
		if l.Watch(once); told != end {
			t.Errorf("%s: without a leader the container's lease ends at %s, want %s", tc.length, told, end)
		}
	}
}
