package dispatch

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/control/store/secrets"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

func TestHeadersFollowTheirSecretInEverySession(t *testing.T) {
	leading(t, func(b *bench) {
		b.srv.cfg.Seal, _ = seal.NewBox(make([]byte, seal.KeySize))
		hosts := []string{"a.example"}
		set := func(name, value string) {
			s := state.Secret{Name: name, Binding: state.Binding{Hosts: hosts, Header: "A: {}"}}
			if err := secrets.Seal(b.srv.cfg.Seal, b.log.store.Snapshot().Secrets(), &s, value); err != nil {
				t.Fatal(err)
			}
			b.propose(state.SetSecret{Secret: s})
		}
		connect := func(epoch uint64, running ...task.AttemptID) *fakeAgent {
			return b.hello(&ecsv1.Hello{Epoch: epoch, Rules: version.Log, Running: wire.FromAttemptIDs(running), Node: wire.FromNode(&task.Node{ID: "a1",
				Capacity:   task.Capacity{MilliCPU: 4000, Memory: 4 << 30},
				Attributes: map[string]string{task.AttributeExec: "true", task.AttributeHosts: "true", task.AttributeHeaders: "true"}})})
		}
		sent := func(a *fakeAgent, want string) (last *task.Headers) {
			t.Helper()
			lists := got(a, (*ecsv1.ControlMessage).GetHosts)
			if len(lists) != 1 || !strings.Contains(fmt.Sprint(wire.ToHeaders(lists[0].GetHeaders()).ByHost), want) {
				t.Fatalf("got %v, want one list with %q", lists, want)
			}
			return wire.ToHeaders(lists[0].GetHeaders())
		}
		b.propose(state.UseLogVersion{LogVersion: version.Log})
		set("API", "first")
		a := connect(0)
		box := b.propose(state.Submit{Node: "a1", Epoch: b.epoch("a1"), Task: &task.Task{ID: "box", Spec: task.Spec{Image: "i:1", Idle: true, Authority: "box",
			Network: task.NetworkHosts, StoredSecrets: []task.SecretUse{{Variable: "API", Name: "API", Hosts: hosts}}}.WithDefaults(task.V2, true)}}).Task
		attempt, assigned := box.Live().AttemptID("box"), got(a, (*ecsv1.ControlMessage).GetAssignment)[0]
		if h := assigned.GetHeaders(); h.GetByHost()["a.example"].GetValues()["A"] != "first" || strings.Contains(fmt.Sprint(assigned.GetSpec(), assigned.GetSecrets()), "first") {
			t.Fatalf("got %v, want the value only among the headers", assigned)
		}
		set("unrelated", "other")
		set("API", "second")
		sent(a, "A:second")
		a.cut()

		a = connect(b.epoch("a1"), attempt)
		real := sent(a, "A:second")
		if a.cut(); !bytes.Equal(real.Key, assigned.GetHeaders().GetKey()) {
			t.Error("the task's authority has changed")
		}

		b.log.mu.Lock()
		b.log.index = b.log.store.Recovered(1000, "first").Index()
		b.log.mu.Unlock()
		if claimed := sent(connect(0, attempt), "map[] the cluster was restored"); claimed.Key != nil || !bytes.Equal(claimed.Sum, real.Sum) {
			t.Errorf("an agent's claim has got %+v, want only the hash of the values that it has", claimed)
		}
	})
}
