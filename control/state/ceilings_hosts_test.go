package state_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/hostlist"
	"ecs/internal/task"
)

func reaching(n task.Network, hosts ...string) func(*task.Task) {
	return func(t *task.Task) { t.Spec.Network, t.Spec.AllowHosts = n, hosts }
}

func TestTheLogHoldsTasksToBothCeilingsOnTheNetwork(t *testing.T) {
	asked := map[string]func(*task.Task){"none": reaching(task.NetworkNone), "egress": reaching(task.NetworkEgress), "closed": reaching(task.NetworkHosts),
		"inside": reaching(task.NetworkHosts, "a.test"), "beyond": reaching(task.NetworkHosts, "a.test", "a.example")}
	for _, c := range []struct {
		networks, hosts []string
		accepted        string
	}{
		{[]string{"none", "egress"}, nil, "none closed inside beyond egress"},
		{[]string{"none"}, nil, "none"},
		{[]string{"none"}, []string{"*.test"}, "none"},
		{[]string{"none", "hosts"}, []string{"*.test"}, "none closed inside"},
		{[]string{"none", "egress"}, []string{"*.test"}, "none closed inside"},
		{nil, []string{"*"}, "none closed inside beyond"},
		{nil, []string{}, "none closed"},
	} {
		w, key := newWorld(t), aKey("ann", access.Run)
		key.Team, key.Ceilings = "ci", access.Ceilings{Networks: c.networks, Hosts: c.hosts}
		w.must(state.PutKey{Key: key})
		if err := w.store.Restore(bytes.NewReader(written(t, w.sn()))); err != nil {
			t.Fatal(err)
		}
		for name, edit := range asked {
			err := w.do(state.Submit{Task: aTask(task.ID(name), owned("team:ci"), edit)}).Err
			if (err == nil) != strings.Contains(c.accepted, name) {
				t.Errorf("%s under %+v: got %v", name, c, err)
			}
		}
	}
}

func TestTheNetworkHostsAloneIsNoCeiling(t *testing.T) {
	w, key := newWorld(t), aKey("ann", access.Run)
	key.Ceilings.Networks = []string{"hosts", "none"}
	created := w.do(state.PutKey{Key: key}).Err
	key.Ceilings.Hosts = []string{"a.test"}
	w.must(state.PutKey{Key: key})
	lifted := w.do(state.UpdateKey{Key: access.Key{ID: "ann"}, Fields: []string{access.FieldHosts}}).Err
	for _, err := range []error{created, lifted} {
		if err == nil || !strings.Contains(err.Error(), "--hosts LIST") {
			t.Errorf("got %v, want a refusal with the remedy", err)
		}
	}
	w.must(state.UpdateKey{Key: access.Key{ID: "ann"}, Fields: []string{access.FieldHosts, access.FieldNetworks}})
}

func TestItemsShareTheHostsOfTheirBatch(t *testing.T) {
	var hosts []string
	for i := range hostlist.MaxEntries {
		hosts = append(hosts, fmt.Sprintf("host%d.test", i))
	}
	w := newWorld(t)
	w.must(aBatch(1, 2, reaching(task.NetworkHosts, hosts...)))
	w.must(state.StartItems{Batch: batchID(1), Items: make([]state.StartedItem, 2)})
	b := w.sn().Batch(batchID(1))
	item := w.task(b.ItemID(1))
	if &item.Spec.AllowHosts[0] != &b.Template.Spec.AllowHosts[0] {
		t.Error("an item has a copy of the list")
	}
	// A snapshot has a copy for each item, so the limits on the queue and on records must count it.
	if got, least := state.Size(item), int64(len(strings.Join(hosts, ""))); got < least {
		t.Errorf("got the size %d, want at least %d", got, least)
	}
}

func TestAnOlderLogVersionStoresNoHosts(t *testing.T) {
	w := newWorld(t)
	w.must(state.UseLogVersion{LogVersion: state.LogVersionHosts - 1})
	if err := w.sn().FitTask(aTask("t", reaching(task.NetworkHosts))); !errors.Is(err, &task.Error{Code: task.CodeUpgrade}) {
		t.Errorf("got %v, want the task refused until the upgrade", err)
	}
	m := state.ToWire(state.Finish{Result: task.Result{RefusedHosts: []task.RefusedHost{{Host: "a.test"}}}}, w.now)
	if state.Stamp(m, state.LogVersionHosts-1); m.GetFinish().GetResult().GetRefusedHosts() != nil {
		t.Errorf("got %v, want no refused hosts", m)
	}
}
