package handover

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

const timeLimit = 2 * time.Minute

// handingOn starts the handover of an agent that holds one task's output, and calls f while the handover runs. The last
// argument of f is a channel that is closed when the handover has finished.
func handingOn(t *testing.T, f func(t *testing.T, a *Sender, ended <-chan struct{})) {
	synctest.Test(t, func(t *testing.T) {
		s := spoolIn(t, t.TempDir())
		storeStdout(t, s, takeOf("t1", "", nil), bytesOf(100_000, 1))
		a := NewSender(s, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		ended := make(chan struct{})
		go func() { defer close(ended); a.Run(ctx, timeLimit) }()
		synctest.Wait()
		f(t, a, ended)
		cancel()
		<-ended
	})
}

func TestHandoverLastsUntilTheLeaderSaysSo(t *testing.T) {
	handingOn(t, func(t *testing.T, a *Sender, ended <-chan struct{}) {
		time.Sleep(firstReportTimeout - time.Second)
		a.Update(&ecsv1.HandedOn{Total: 2, Bytes: 200})
		time.Sleep(firstReportTimeout) // This timeout must not apply any more, because the first report has arrived.
		if wait.IsClosed(ended) {
			t.Fatal("the handover ended before the leader had finished")
		}
		a.Update(&ecsv1.HandedOn{Total: 2, Moved: 1, Lost: 1, Bytes: 200, MovedBytes: 100, Over: true})
		synctest.Wait()
		if now := a.Progress(); !wait.IsClosed(ended) || !now.Over || now.Moved != 1 || now.Lost != 1 {
			t.Errorf("got ended %t, %+v; want it finished", wait.IsClosed(ended), now)
		}
	})
}

// If the leader changes during a handover, the new leader counts the progress from zero. The handover ends when the new
// leader reports that it is over.
func TestHandoverGoesOnWithAnotherLeader(t *testing.T) {
	handingOn(t, func(t *testing.T, a *Sender, ended <-chan struct{}) {
		a.Update(&ecsv1.HandedOn{Total: 5, Moved: 3})
		a.Update(&ecsv1.HandedOn{Total: 2})
		if now := a.Progress(); now.Total != 2 || now.Moved != 0 || now.Within != timeLimit {
			t.Errorf("got %+v, want the second leader's count", now)
		}
		a.Update(&ecsv1.HandedOn{Total: 2, Moved: 2, Over: true})
		a.Update(&ecsv1.HandedOn{Total: 2, Moved: 2, Over: true}) // A repeated final report must do no harm.
		synctest.Wait()
		if !wait.IsClosed(ended) {
			t.Error("the handover did not end with the leader's message")
		}
	})
}

func TestHandoverIsBounded(t *testing.T) {
	for name, tc := range map[string]struct {
		heard bool
		want  time.Duration
	}{"a leader that does not support it": {false, firstReportTimeout},
		"a leader that never finishes": {true, timeLimit}} {
		t.Run(name, func(t *testing.T) {
			handingOn(t, func(t *testing.T, a *Sender, ended <-chan struct{}) {
				began := time.Now()
				if tc.heard {
					a.Update(&ecsv1.HandedOn{Total: 1})
				}
				<-ended
				if took := time.Since(began); took != tc.want {
					t.Errorf("got an end after %s, want %s", took, tc.want)
				}
			})
		})
	}
}

// Another agent may read a task's output only if the leader has sent a permission (a grant) for that agent. A read
// request that arrives before the permission waits for it.
func TestOnlyWhoTakesAnOutputMayReadIt(t *testing.T) {
	handingOn(t, func(t *testing.T, a *Sender, _ <-chan struct{}) {
		m := takeOf("t1", "", nil)
		tok := wire.ToAttemptID(m.GetToken())
		early := make(chan error, 1)
		go func() { early <- a.MayRead(t.Context(), "taker", tok) }()
		time.Sleep(grantTimeout - time.Second)
		a.Grant(&ecsv1.Grant{Token: m.GetToken(), Node: "taker"})
		if err := <-early; err != nil {
			t.Errorf("before the grant: got %v, want it permitted", err)
		}
		began := time.Now()
		other := tok
		other.Attempt++
		for _, who := range []struct {
			node string
			tok  task.AttemptID
		}{{"stranger", tok}, {"taker", other}} {
			if err := a.MayRead(t.Context(), who.node, who.tok); !errors.Is(err, errNotGranted) {
				t.Errorf("%s, attempt %d: got %v, want it refused", who.node, who.tok.Attempt, err)
			}
		}
		if took := time.Since(began); took != 2*grantTimeout {
			t.Errorf("got refusals after %s, want %s", took, 2*grantTimeout)
		}
		// The leader may ask several agents to fetch the same output. All of them may then read it.
		a.Grant(&ecsv1.Grant{Token: m.GetToken(), Node: "second"})
		for _, node := range []string{"second", "taker"} {
			if err := a.MayRead(t.Context(), node, tok); err != nil {
				t.Errorf("%s: got %v, want it permitted", node, err)
			}
		}
	})
}

func TestAnAgentThatStaysGrantsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewSender(nil, nil)
		tok := task.AttemptID{Task: "t1", Attempt: 1, Epoch: 1}
		a.Grant(&ecsv1.Grant{Token: wire.FromAttemptID(tok), Node: "taker"})
		began := time.Now()
		if err := a.MayRead(t.Context(), "taker", tok); !errors.Is(err, errNotGranted) || time.Since(began) != 0 {
			t.Errorf("got %v after %s, want it refused at once", err, time.Since(began))
		}
	})
}

func TestAnEmptySpoolIsNotHandedOn(t *testing.T) {
	a := NewSender(spoolIn(t, t.TempDir()), slog.New(slog.DiscardHandler))
	a.Run(t.Context(), timeLimit)
	if wait.IsClosed(a.started) {
		t.Error("the leader was asked although there is nothing to move")
	}
}
