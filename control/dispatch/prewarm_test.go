package dispatch

import (
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/control/store/images/login"
	"ecs/internal/access"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// TestPrewarmRequestsAreDistributed: every requested container is assigned, the nodes'
// shares differ by at most one, and nodes that accept no tasks get none.
func TestPrewarmRequestsAreDistributed(t *testing.T) {
	for nodes := 1; nodes <= 5; nodes++ {
		ids := []task.NodeID{"n1", "n2", "n3", "n4", "n5"}[:nodes]
		commands := []state.Command{state.Register{Node: task.Node{ID: "other"}}, state.SetNode{Node: "other", Drain: new(true)}}
		for _, id := range ids {
			commands = append(commands, state.Register{Node: task.Node{ID: id}})
		}
		sh := newPrewarmShares(recorded(t, commands), []state.Prewarm{
			{Spec: task.Spec{Image: "a"}, Count: 1}, {Spec: task.Spec{Image: "b"}, Count: 2}, {Spec: task.Spec{Image: "c"}, Count: 7}})
		dealt, most, least := map[string]int{}, 0, 1<<30
		for _, id := range ids {
			sum := 0
			for _, w := range sh.of[id] {
				dealt[w.Spec.Image] += w.Count
				sum += w.Count
			}
			most, least = max(most, sum), min(least, sum)
		}
		if dealt["a"] != 1 || dealt["b"] != 2 || dealt["c"] != 7 || most > least+1 {
			t.Errorf("%d nodes: assigned %v, from %d to %d each; want 1, 2 and 7, evenly distributed", nodes, dealt, least, most)
		}
		if got := sh.of["other"]; got != nil {
			t.Errorf("a node that accepts no tasks: got %v", got)
		}
	}
}

// TestWarmCapacityUsesTheNodesShares: a share that does not fit on its node is not moved to
// another node.
func TestWarmCapacityUsesTheNodesShares(t *testing.T) {
	old := "" // an agent that does not report its limit
	for name, c := range map[string]struct {
		slots    []string // limits of the nodes that accept tasks, by ID
		prewarms []int
		want     WarmCapacity
	}{
		"nobody":                    {nil, []int{4}, WarmCapacity{Requested: 4}},
		"nothing":                   {[]string{"4", "4"}, nil, WarmCapacity{Nodes: 2}},
		"enough":                    {[]string{"4", "4"}, []int{3, 5}, WarmCapacity{Nodes: 2, Requested: 8, Fits: 8}},
		"too little":                {[]string{"4", "4"}, []int{9}, WarmCapacity{Nodes: 2, Requested: 9, Fits: 8}},
		"disabled on all nodes":     {[]string{"0", "0"}, []int{1}, WarmCapacity{Nodes: 2, Off: 2, Requested: 1}},
		"capacity on one node only": {[]string{"0", "9", "0"}, []int{3, 4}, WarmCapacity{Nodes: 3, Off: 2, Requested: 7, Fits: 2}},
		"one more than fits":        {[]string{"1", "2"}, []int{1, 2}, WarmCapacity{Nodes: 2, Requested: 3, Fits: 2}},
		"limits unknown":            {[]string{old, old}, []int{7}, WarmCapacity{Nodes: 2, Requested: 7, Fits: 7}},
		"limit of one node unknown": {[]string{old, "0"}, []int{7}, WarmCapacity{Nodes: 2, Off: 1, Requested: 7, Fits: 4}},
	} {
		var commands []state.Command
		for i, slots := range c.slots {
			n := task.Node{ID: task.NodeID(rune('a' + i))}
			if slots != old {
				n.Attributes = map[string]string{task.AttributeWarmSlots: slots}
			}
			commands = append(commands, state.Register{Node: n})
		}
		drained := true
		commands = append(commands, state.Register{Node: task.Node{ID: "z", Attributes: map[string]string{task.AttributeWarmSlots: "99"}}},
			state.SetNode{Node: "z", Drain: &drained})
		for i, count := range c.prewarms {
			commands = append(commands, state.Prewarm{Spec: task.Spec{Image: string(rune('a' + i))}, Count: count})
		}
		sn := recorded(t, commands)
		if got := CapacityFor(sn); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// TestWarmCapacityAgreesWithTheShares compares CapacityFor with the shares that the nodes get.
func TestWarmCapacityAgreesWithTheShares(t *testing.T) {
	for nodes := 1; nodes <= 5; nodes++ {
		var commands []state.Command
		for i := range nodes {
			commands = append(commands, state.Register{Node: task.Node{ID: task.NodeID(rune('a' + i)), Attributes: map[string]string{task.AttributeWarmSlots: "2"}}})
		}
		for i, count := range []int{3, 1, 5} {
			commands = append(commands, state.Prewarm{Spec: task.Spec{Image: string(rune('a' + i))}, Count: count})
		}
		sn := recorded(t, commands)
		var of []state.Prewarm
		for w := range sn.Prewarms() {
			of = append(of, w)
		}
		sh, want := newPrewarmShares(sn, of), 0
		for i := range nodes {
			dealt := 0
			for _, w := range sh.of[task.NodeID(rune('a'+i))] {
				dealt += w.Count
			}
			want += min(dealt, 2)
		}
		if got := CapacityFor(sn).Fits; got != want {
			t.Errorf("%d nodes: got capacity for %d, want %d", nodes, got, want)
		}
	}
}

func TestWarmContainersFollowTheCeilingOnIsolation(t *testing.T) {
	key := access.Key{ID: "ann", Role: access.Operate, Hash: "h", Ceilings: access.Ceilings{Isolation: "gvisor"}}
	sn := recorded(t, []state.Command{
		state.UseLogVersion{LogVersion: state.LogVersionIsolation},
		state.Register{Node: task.Node{ID: "plain"}},
		state.Register{Node: task.Node{ID: "runsc", Attributes: map[string]string{task.AttributeGVisor: "true"}}},
		state.Prewarm{Owner: "ann", Spec: task.Spec{Image: "a"}, Count: 2},
		state.PutKey{Key: key},
	})
	s := session{cfg: &Config{Snapshot: func() *state.Snapshot { return sn }}, lead: new(leadership), node: "plain"}
	if got := s.prewarmRequests(); len(got) != 0 {
		t.Errorf("without gVisor: got %v, want none", got)
	}
	s.node = "runsc"
	if got := s.prewarmRequests(); len(got) != 1 || got[0].GetSpec().GetIsolation() != "gvisor" {
		t.Errorf("with gVisor: got %v, want a request for gVisor", got)
	}
}

func TestThePrewarmRequestOfARevokedKeyGetsNoLogin(t *testing.T) {
	box, err := seal.NewBox(make([]byte, 32))
	if err != nil {
		t.Fatal(err)
	}
	stored := state.Login{Owner: "team:red", Registry: "registry.test"}
	if err := login.Seal(box.Seal, &stored, &task.RegistryAuth{Username: "red", Password: "hush"}); err != nil {
		t.Fatal(err)
	}
	request := func(key, image string) state.Prewarm {
		return state.Prewarm{Spec: task.Spec{Image: image}, Count: 1, Owner: stored.Owner, SubmittedBy: key}
	}
	sn := recorded(t, []state.Command{
		state.UseLogVersion{LogVersion: state.LogVersionEndedAccess},
		state.Register{Node: task.Node{ID: "n"}},
		state.PutKey{Key: access.Key{ID: "leaver", Hash: "a", Role: access.Run, Team: "red"}},
		state.PutKey{Key: access.Key{ID: "mate", Hash: "b", Role: access.Run, Team: "red"}},
		state.SetLogin{Login: stored},
		request("leaver", "public.test/app"),
		request("leaver", "registry.test/a"),
		request("forgotten", "registry.test/b"), // The record of an old revocation has been dropped.
		request("mate", "registry.test/c"),
		state.RevokeKey{ID: "leaver"},
	})
	s := session{cfg: &Config{Snapshot: func() *state.Snapshot { return sn }, Seal: box}, lead: new(leadership), node: "n"}
	got := s.prewarmRequests()
	if len(got) != 2 || got[0].GetLogin() != nil || got[1].GetSubmittedBy() != "mate" || got[1].GetLogin() == nil {
		t.Errorf("got %v, want the public image, and the team-mate's request with the login", got)
	}
}

// recorded returns a snapshot after the given commands.
func recorded(t *testing.T, commands []state.Command) *state.Snapshot {
	t.Helper()
	store := state.NewStore(state.Limits{})
	for i, c := range commands {
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(c, time.Now())}})
		if err != nil {
			t.Fatal(err)
		}
		if out, err := store.Apply(uint64(i+1), entry); err != nil || out[0].Err != nil {
			t.Fatalf("%T: %v, %v", c, err, out)
		}
	}
	return store.Snapshot()
}

func TestRestrictedPoolsGetOnlyTheWarmContainersAndOwnersThatSuitThem(t *testing.T) {
	var pools task.Pools
	commands := []state.Command{state.UseLogVersion{LogVersion: state.LogVersionPools}}
	for _, name := range []string{task.DefaultPool, "big", "arm"} {
		p := task.Pool{Name: name, Max: 1, OnlyIfNeeded: name == "big", Capacity: task.Capacity{MilliCPU: 4000, Memory: 8 << 30},
			Attributes: map[string]string{task.AttributePool: name, "stored_images_amd64": "true"}}
		switch name {
		case "big":
			p.Capacity.Memory = 64 << 30
		case "arm":
			p.Attributes = map[string]string{task.AttributePool: name, "stored_images_arm64": "true"}
		}
		n := p.NewNode("a")
		n.ID = task.NodeID(name)
		pools = append(pools, p)
		commands = append(commands, state.Register{Node: n})
	}
	sn := recorded(t, append(commands, state.SetPools{Pools: pools}))
	for memory, want := range map[int64]task.NodeID{1 << 30: task.DefaultPool, 32 << 30: "big"} {
		spec := task.Spec{Image: "a", Resources: task.Resources{Memory: memory}}.WithDefaults(task.V2, false)
		shares := newPrewarmShares(sn, []state.Prewarm{{Spec: spec, Count: 3}}).of
		if len(shares[want]) != 1 || shares[want][0].Count != 3 {
			t.Errorf("%d bytes: got %v, want all on %s", memory, shares, want)
		}
		for n := range sn.Nodes() {
			if got := mayRunOn(sn, n, &task.Task{Spec: spec}); got != (n.ID == want) {
				t.Errorf("%d bytes on %s: got %v", memory, n.ID, got)
			}
		}
	}
}
