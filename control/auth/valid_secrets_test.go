package auth

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"

	"ecs/control/state"
	"ecs/internal/access"
)

func expiring(id string, in time.Duration) access.Key {
	return access.Key{ID: id, Role: access.Run, Hash: HashSecret("first"), Expiry: access.Expiry{ExpiresAt: time.Now().Add(in)}}
}

func accepts(k *Keyring, key, secret string) bool {
	_, err := k.Authenticate(context.Background(), Attempt{Key: key, Secret: secret})
	return err == nil
}

func TestAClockThatIsSetBackRevivesNoSecret(t *testing.T) {
	r, now := newRecord(t), time.Now()
	k := NewKeyring(nil, access.Run, r)
	k.now = func() time.Time { return now }
	r.apply(state.PutKey{Key: expiring("a", 2*time.Hour)}, state.RotateKey{ID: "a", Hash: HashSecret("second"), Overlap: time.Hour})
	for i, step := range []struct {
		move          time.Duration
		first, second bool
	}{{0, true, true}, {90 * time.Minute, false, true}, {-time.Hour, false, true}, {2 * time.Hour, false, false}, {-2 * time.Hour, false, false}} {
		now = now.Add(step.move)
		if first, second := accepts(k, "a", "first"), accepts(k, "a", "second"); first != step.first || second != step.second {
			t.Errorf("step %d: the secrets are accepted: %t and %t, want %+v", i, first, second, step)
		}
	}
	r.apply(state.UpdateKey{Key: expiring("a", 3*time.Hour), Fields: []string{access.FieldExpiry}})
	if accepts(k, "a", "first") || !accepts(k, "a", "second") {
		t.Error("an extension must revive the present secret, and only that")
	}
}

func TestOnlyTheRightSecretLearnsOfAnExpiry(t *testing.T) {
	r := newRecord(t)
	k := NewKeyring(nil, access.Run, r)
	r.apply(state.PutKey{Key: expiring("a", -time.Second)})
	for secret, told := range map[string]bool{"first": true, "guess": false} {
		_, err := k.Authenticate(t.Context(), Attempt{Key: "a", Secret: secret})
		if !errors.Is(err, ErrWrongSecret) || errors.As(err, new(*ExpiredError)) != told {
			t.Errorf("%s: got %v", secret, err)
		}
	}
}

func TestAClientThatKeepsTryingStillLearnsOfTheExpiry(t *testing.T) {
	r := newRecord(t)
	k := NewKeyring(nil, access.Run, r)
	r.apply(state.PutKey{Key: expiring("a", -time.Second)})
	for i := range 2 * guessBurst {
		if _, err := k.Authenticate(t.Context(), Attempt{Key: "a", Secret: "first"}); !errors.As(err, new(*ExpiredError)) {
			t.Fatalf("request %d: got %v", i, err)
		}
	}
}

func TestASecretWithASlowHashWorksDuringItsOverlap(t *testing.T) {
	r := newRecord(t)
	k := NewKeyring(nil, access.Run, r)
	r.put("old", hashed(t, "first", bcrypt.MinCost), access.Run)
	r.apply(state.RotateKey{ID: "old", Hash: HashSecret("second"), Overlap: time.Hour})
	if !accepts(k, "old", "first") || !accepts(k, "old", "second") || accepts(k, "old", "third") {
		t.Error("want exactly both secrets to be accepted")
	}
	r.apply(state.RotateKey{ID: "old", Hash: HashSecret("third"), Overlap: time.Hour})
	if accepts(k, "old", "first") || !accepts(k, "old", "second") {
		t.Error("a second rotation must end the first secret, although it is remembered")
	}
}

func TestANodeThatLacksARotationAsksTheLeader(t *testing.T) {
	r := newRecord(t)
	r.put("a", HashSecret("first"), access.Run)
	r.catchUp = func() { r.apply(state.RotateKey{ID: "a", Hash: HashSecret("second"), Overlap: time.Hour}) }
	if !accepts(NewKeyring(nil, access.Run, r), "a", "second") {
		t.Error("the new secret is refused")
	}
}

// countingLog is a Writer that fails while it is down.
type countingLog struct {
	*record
	mu      sync.Mutex
	down    bool
	entries int
}

func (l *countingLog) Change(_ context.Context, c state.Command, _ string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.down {
		return errors.New("no leader")
	}
	l.entries++
	l.apply(c)
	return nil
}

func (l *countingLog) Propose(ctx context.Context, c state.Command, what string) (state.Outcome, error) {
	return state.Outcome{}, l.Change(ctx, c, what)
}

func (l *countingLog) setDown(down bool) (entries int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.down = down
	return l.entries
}

// background runs a loop until the test ends.
func background(t *testing.T, loop func(context.Context) error) {
	var running sync.WaitGroup
	running.Go(func() { _ = loop(t.Context()) })
	t.Cleanup(running.Wait)
}

func TestARecordedExpiryOutlastsARestartWithAWrongClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, began := &countingLog{record: newRecord(t)}, time.Now()
		log.apply(state.PutKey{Key: expiring("a", time.Hour)}, state.PutKey{Key: expiring("b", 24*time.Hour)},
			state.RotateKey{ID: "b", Hash: HashSecret("second"), Overlap: 2 * time.Hour})
		background(t, NewKeys(KeysConfig{State: log}).RecordExpiries)
		time.Sleep(3 * time.Hour)
		restarted := NewKeyring(nil, access.Run, log)
		restarted.now = func() time.Time { return began }
		if accepts(restarted, "a", "first") || accepts(restarted, "b", "first") || !accepts(restarted, "b", "second") {
			t.Error("want only the present secret of b to be accepted")
		}
		if entries := log.setDown(false); entries != 2 {
			t.Errorf("got %d log entries, want one for each deadline", entries)
		}
	})
}

func TestUseIsRecordedOnceADayAndAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &countingLog{record: newRecord(t), down: true}
		log.apply(state.UseLogVersion{LogVersion: state.LogVersionKeyLifetimes})
		log.put("busy", "h", access.Run)
		log.put("once", "h", access.Run)
		log.put("idle", "h", access.Run)
		u, first := NewUseRecorder(log), access.DayOf(time.Now())
		background(t, u.Run)
		u.Used("once")
		time.Sleep(time.Minute)
		log.setDown(false)
		for range 36 * 60 {
			u.Used("busy")
			u.Used("of a file")
			time.Sleep(time.Minute)
		}
		for id, want := range map[string]time.Time{"busy": first.AddDate(0, 0, 1), "once": first, "idle": {}} {
			if got := log.Snapshot().Key(id).LastUsed; !got.Equal(want) {
				t.Errorf("%s was last used on %s, want %s", id, got, want)
			}
		}
		if entries := log.setDown(false); entries > 3 {
			t.Errorf("got %d log entries in two days", entries)
		}
	})
}
