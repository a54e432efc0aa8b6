package backup

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/backupfile"
)

// signingSeed finishes a restore as a control node does, and returns the seed of the key that signs afterwards.
func (h *history) signingSeed(saved *Contents) string {
	var archive bytes.Buffer
	h.must(saved.Archive(&archive))
	store, _, err := load(&archive)
	h.must(err)
	return store.Recovered(1<<30, "restored").SigningKeys().Current
}

func TestARestoreRevivesNoRetiredSigningKey(t *testing.T) {
	h := newHistory(t)
	first := h.state.Snapshot().SigningKeys().Current
	if got := h.signingSeed(h.restore(h.first, "")); got == first {
		t.Error("the key is kept although no backup would have recorded a rotation")
	}
	early := h.backUp(state.ChangeSettings{Set: map[string]string{"backup_key": h.public}})
	if got := h.signingSeed(h.restore(early, "")); got != first {
		t.Errorf("without a rotation, got the key %q, want the one that verifiers know", got)
	}

	h.backUp(state.RotateSigningKey{Begin: "second"}, state.RotateSigningKey{Finish: time.Hour})
	for _, merged := range []*Contents{h.restore(h.first, ""), h.restore(early, "")} {
		said := strings.Join(merged.DescribeChanges(), "\n")
		if got := h.signingSeed(merged); got != "second" || strings.Contains(said, "new signing key") {
			t.Errorf("got the key %q and %q, want the key of the newest backup", got, said)
		}
	}

	alone := h.read(early)
	said := strings.Join(alone.DescribeChanges(), "\n")
	if got := h.signingSeed(alone); got == first || !strings.Contains(said, "new signing key") {
		t.Errorf("without the store, got the key %q and %q, want a new key and a notice", got, said)
	}

	h.backUp(state.RotateSigningKey{Begin: "third"})
	if got := h.signingSeed(h.restore(early, "")); got == "second" {
		t.Error("the key is kept although its rotation may have been finished after the newest backup")
	}

	h.backUp(state.RotateSigningKey{Finish: time.Hour})
	h.public = h.otherKey()
	h.backUp(state.RotateSigningKey{Begin: "fourth"}, state.RotateSigningKey{Finish: time.Hour})
	if got := h.signingSeed(h.restore(early, "")); got == first || got == "third" {
		t.Errorf("with a newest backup that cannot be read, got the retired key %q", got)
	}
}

func (h *history) otherKey() string {
	public, _, err := backupfile.NewKey()
	h.must(err)
	return public
}

// `ecsctl cluster recover` starts from the surviving node's own state, and merges the state that it has compared with
// the backups into that. The confirmation of the signing key must survive this second merge.
func TestARecoveryKeepsTheSigningKeyThatTheStoreConfirms(t *testing.T) {
	h := newHistory(t)
	newest := h.backUp(state.ChangeSettings{Set: map[string]string{"backup_key": h.public}})
	want := h.state.Snapshot().SigningKeys().Current
	h.state.KeepRevocations(h.restore(newest, "").Restored(), h.now)
	if got := h.state.Recovered(1<<30, "recovered").SigningKeys().Current; got != want {
		t.Errorf("got the key %q, want %q", got, want)
	}
}
