package state_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
)

func aLink(key string, n int) state.PutToken {
	return state.PutToken{Token: access.Token{Hash: sha256.Sum256(fmt.Append(nil, key, "/", n)), Role: state.RoleLink, CreatedBy: key}, TTL: time.Minute}
}

func TestLinkIsUsedOnceWithinItsTime(t *testing.T) {
	w := newWorld(t)
	use := func(n int, role string, browser byte) state.SpendToken {
		return state.SpendToken{Hash: aLink("ann", n).Token.Hash, Role: role, Node: "a browser", Request: [32]byte{browser}}
	}
	w.all(aLink("ann", 1), aLink("ann", 2))
	wantCode(t, w.do(use(1, "agent", 1)).Err, task.CodeToken)
	w.must(use(1, state.RoleLink, 1))
	w.must(use(1, state.RoleLink, 1)) // the proposal is repeated after a change of leader
	wantCode(t, w.do(use(1, state.RoleLink, 2)).Err, task.CodeToken)
	w.now = w.now.Add(time.Minute)
	wantCode(t, w.do(use(2, state.RoleLink, 1)).Err, task.CodeToken)
}

func TestLinksAreLimitedApartFromJoinTokens(t *testing.T) {
	w := newWorld(t)
	var links []state.Command
	for n := range 1020 {
		links = append(links, aLink(fmt.Sprint(n/20), n))
	}
	if out := w.all(links...); out[len(out)-1].Err != nil {
		t.Fatal(out[len(out)-1].Err)
	}
	wantCode(t, w.do(aLink("0", -1)).Err, task.CodeTooMany)
	w.must(state.PutToken{Token: access.Token{Hash: [32]byte{1}, Role: "agent"}, TTL: time.Second})
	w.now = w.now.Add(time.Minute)
	w.must(aLink("0", -1))
	if w.sn().Token(aLink("1", 20).Token.Hash) != nil {
		t.Error("an expired link is kept")
	}
	if got := slices.Collect(w.sn().Tokens()); len(got) != 1 || got[0].Role != "agent" {
		t.Errorf("got the join tokens %+v", got)
	}
}
