package disk

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

const propertySeeds = 400

// runModels simulates many random disks, and calls check with each result of Decide. The argument last is true in the
// final call of each simulation.
//
// A simulation ends when nothing has happened for a while, or at a time limit. The limit is long enough to evict all
// tasks one after the other, even if each gets the longest grace period.
func runModels(t *testing.T, check func(m *model, s State, actions []Action, last bool)) {
	t.Helper()
	seen := map[Step]int{}
	for seed := range uint64(propertySeeds) {
		m := newModel(seed)
		end := m.now.Add(time.Duration(len(m.tasks)+1) * (longGrace + time.Minute))
		for quiet := 0; quiet >= 0; {
			s := m.state()
			actions := Decide(s)
			quiet++
			recovering := s.isShort() && !s.below(levelMinimum)
			if recovering || len(s.Reservations) > 0 || s.evictionIsRunning() || s.Cache.Running != 0 {
				quiet = 0
			}
			last := m.now.After(end) || quiet > 2*int(scanTimeout.Seconds())
			check(m, s, actions, last)
			if t.Failed() {
				t.Fatalf("seed %d: the state %+v has the actions %+v", seed, s, actions)
			}
			for _, a := range actions {
				seen[a.Step]++
			}
			m.apply(s, actions)
			if last {
				quiet = -1
			}
		}
	}
	for step := DropPartial; step <= EndTask; step++ {
		if seen[step] < 20 {
			t.Errorf("step %d occurred only %d times, so the disks are not varied enough", step, seen[step])
		}
	}
}

func TestAnOwnerWhoHoldsLessNeverGivesWayFirst(t *testing.T) {
	runModels(t, func(m *model, s State, actions []Action, _ bool) {
		for _, a := range actions {
			if a.Step != BlockSandbox && a.Step != EndTask {
				continue
			}
			lacking := a.Resource
			if strings.Contains(a.Reason, "inodes") {
				lacking = Inodes
			}
			held, owner := m.usageByOwner(lacking), s.Tasks[a.Index].Owner
			for other, more := range held {
				if more > held[owner] {
					t.Errorf("%s gives way with %d, although %s holds %d", owner, held[owner], other, more)
				}
			}
		}
	})
}

func TestNothingIsKilledWhileSomethingUnusedCouldGo(t *testing.T) {
	runModels(t, func(m *model, s State, actions []Action, _ bool) {
		if !hasStep(actions, BlockSandbox, EndTask) {
			return
		}
		if len(m.unused) > 0 {
			t.Error("a task gives way before an unused image")
		}
		// Before the agent evicts a task, it must delete the layers that failed image downloads have left behind. It
		// can delete them only while no download runs.
		if !m.partial.isZero() && s.runningDownloads() == 0 {
			t.Error("a task gives way before the remains of a download")
		}
		for _, c := range m.reservations {
			if s.below(levelDownloads) && c.granted() && c.Kind != Input {
				t.Errorf("a task gives way before the reservation %+v", c.Request)
			}
		}
	})
}

func TestEveryShortageEndsOrTheNodeNamesIt(t *testing.T) {
	runModels(t, func(m *model, s State, actions []Action, last bool) {
		i := slices.IndexFunc(actions, func(a Action) bool { return a.Step == StopTakingTasks })
		if i < 0 {
			if s.below(levelMinimum) || hasStep(actions, BlockSandbox, EndTask) {
				t.Error("the node takes tasks")
			}
		} else if reason := actions[i].Reason; !strings.Contains(reason, "the disk with /d") {
			t.Errorf("the reason %q does not name the disk", reason)
		}
		if !last {
			return
		}
		for _, c := range s.Reservations {
			// A reservation may stay unanswered if it is waiting for another task to end. The simulated tasks never end
			// by themselves, so that wait lasts forever. On a real node, it would time out.
			if !s.otherTaskWillEnd(&c) {
				t.Error("a reservation never gets its answer")
			}
		}
		if !s.isShort() {
			if i >= 0 {
				t.Error("the node takes no tasks although the shortage is over")
			}
			return
		}
		// The disk is still short of space at the end. That is acceptable only if the agent has no way left to free
		// any.
		lacking := s.scarcer(s.lack(s.neededForTasks()))
		if len(m.unused) > 0 || !m.partial.isZero() {
			t.Error("the shortage lasts although something unused could go")
		}
		for _, task := range m.tasks {
			if task.files.of(lacking) >= s.at(significantWrites).of(lacking) {
				t.Errorf("the shortage lasts although task %s has written much", task.ID.Task)
			}
		}
	})
}

func TestGrantsLeaveTheSpaceThatTasksNeed(t *testing.T) {
	runModels(t, func(_ *model, s State, actions []Action, _ bool) {
		needed := s.at(levelMinimum)
		for _, a := range actions {
			if a.Step != Answer || a.Err != nil {
				continue
			}
			c := s.Reservations[a.Index]
			if !s.has(needed.plus(c.Need)) {
				t.Errorf("%+v is granted, and the grants before it need %+v", c.Request, needed)
			}
			if c.Kind != SaveCopy {
				needed = needed.plus(c.Need)
			}
		}
	})
}

func TestDecideIsPure(t *testing.T) {
	runModels(t, func(m *model, s State, actions []Action, _ bool) {
		if !reflect.DeepEqual(s, m.state()) || !reflect.DeepEqual(actions, Decide(s)) {
			t.Error("Decide has changed its argument, or decides differently the second time")
		}
	})
}
