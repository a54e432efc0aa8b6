package state_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/version"
)

func aRule(id, domain string) state.PutAccessRule {
	rule := &access.Rule{Issuer: "https://id.test", Audience: "ecs", Domain: domain,
		Claims: map[string]string{"groups": "a", "hd": domain}, PersonClaim: "email", Life: time.Hour}
	return state.PutAccessRule{Key: access.Key{ID: id, Name: "staff", Team: "research", Role: access.Run, Rule: rule}}
}

func TestRulesAndBlocksSurviveASnapshot(t *testing.T) {
	const first, second = "0123456789abcdef", "fedcba9876543210"
	w := newWorld(t)
	w.do(state.UseLogVersion{LogVersion: version.Log})
	w.must(aRule(first, "example.com"))
	w.must(aRule(second, "example.org"))
	w.must(aRule(second, "example.org")) // a repeated request
	w.must(state.SetBlock{Block: access.Block{Person: "ann"}})

	w = w.restoredFrom(w.sn())
	if rules := slices.Collect(w.sn().AccessRules()); len(rules) != 1 || rules[0].Rule.Domain != "example.org" {
		t.Errorf("got %+v, want only the second rule", rules)
	}
	// The proposer of a task may not have known of the removal.
	for key, isValid := range map[string]bool{access.PersonKey(first, "bob"): false,
		access.PersonKey(second, "Ann"): false, access.PersonKey(second, "bob"): true} {
		submitted := aTask(task.ID(key))
		submitted.Owner, submitted.SubmittedBy = "team:research", key
		if err := w.do(state.Submit{Task: submitted}).Err; (err == nil) != isValid {
			t.Errorf("%s: got %v", key, err)
		}
	}
}

func TestAFullListKeepsTheLiftedBlockOfSomebodyWithEarlierWork(t *testing.T) {
	const rule = "0123456789abcdef"
	w := newWorld(t)
	w.must(aRule(rule, "example.com"))
	earlier := w.submit("earlier", func(t *task.Task) {
		t.Owner, t.SubmittedBy = "team:research", access.PersonKey(rule, "Ann")
	})
	w.now = w.now.Add(time.Second)
	for _, person := range []string{"ann", "bob"} {
		w.must(state.SetBlock{Block: access.Block{Person: person}})
		w.must(state.SetBlock{Block: access.Block{Person: person, Lifted: true}})
	}
	w.now = w.now.Add(2 * access.MaxCredentialLife)
	var blocks []state.Command
	for i := range 10_000 - 1 { // The last one needs the room of a lifted block.
		blocks = append(blocks, state.SetBlock{Block: access.Block{Person: fmt.Sprint("person", i)}})
	}
	for entry := range slices.Chunk(blocks, 4096) {
		if err := w.all(entry...)[len(entry)-1].Err; err != nil {
			t.Fatal(err)
		}
	}
	if !w.sn().KeyIsRevoked(earlier) {
		t.Error("the task from before the block gets secrets again")
	}
}
