package gce

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/api/compute/v1"

	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
	"ecs/test/harness/scale"
)

// The simulated machines understand these scripts. Any other succeeds.
const (
	failsEverywhere = "fail"
	failsOnAgents   = "fail on agents"
	failsInOneZone  = "fail on agents in europe-west1-c"
	failsSlowly     = "fail on the founder at once, and on the others later"
	hangsOnAgents   = "cut the network of agents"
	spoilsAgents    = "succeed, and leave agents unable to run tasks"
	spoilsAll       = "succeed, and leave all machines unable to run tasks"
)

// setUp runs the setup script as startup.sh does, and reports whether the machine may go on.
func (s *simulation) setUp(n *simulated, m *Manager) bool {
	object := n.attribute(attributeScript)
	if object == noScript {
		return true
	}
	var text []byte
	s.persist(n, "read its script", func() (err error) {
		text, err = m.store.read(n.ctx, m.d.packagesBucket(), object)
		if err == nil && last(object) != fmt.Sprintf("%x", sha256.Sum256(text)) {
			err = fmt.Errorf("got %q in %s", text, object)
		}
		return err
	})
	_, script, _ := strings.Cut(string(text), "\n")
	agent := n.Labels[labelRole] == roleAgent
	switch {
	case script == hangsOnAgents && agent:
		return false
	case script == spoilsAgents && agent, script == spoilsAll:
		s.change(func() { n.agent.unfit = "no container starts" })
		return true
	case s.hasBadLuck():
	case script == failsSlowly:
		if n.attribute(attributeFound) == "" && wait.Sleep(n.ctx, 8*time.Minute) != nil {
			return false
		}
	case script == failsEverywhere, script == failsOnAgents && agent:
	case script == failsInOneZone && agent && last(n.Zone) == "europe-west1-c":
	default:
		return true
	}
	s.change(func() {
		n.console = fmt.Sprintf("runner: ecs: setup %d output 1: no disk\r\nrunner: ecs: setup %[1]d failed: exit status 3\r\n", n.Id)
	})
	return false
}

// hasBadLuck reports whether this run of a script fails by chance.
func (s *simulation) hasBadLuck() (bad bool) {
	s.change(func() { bad, s.badLuck = s.badLuck, false })
	return bad
}

// Console returns what the start-up script has printed.
func (s *simulation) Console(_ context.Context, i *compute.Instance) (text string, _ error) {
	s.change(func() { text = s.nodes[i.Name].console })
	return text, nil
}

// scripted is a cluster with a setup script.
type scripted struct {
	*simulation
	d *Deployment
	p *Packages
}

func withScript(t *testing.T, nodes int, test func(*scripted)) {
	synctest.Test(t, func(t *testing.T) {
		d := deployment(t, fmt.Sprintf(`, "number_of_nodes": %d, "spot": true, "setup_script": "setup.sh"`, nodes))
		s := &scripted{newSimulation(t, 1), d, packages(t, "1.0")}
		s.change(func() { s.idle, s.steady = true, true })
		test(s)
	})
}

// run runs a command with a script, in a process that is not killed.
func (s *scripted) run(script string, command func(context.Context, *Manager, Fleet) error) error {
	writeScript(s.t, s.d, "#!/bin/sh\n"+script)
	p := s.process(1<<30, "")
	defer p.kill()
	ctx, cancel := context.WithTimeout(p.ctx, 2*time.Hour)
	defer cancel()
	copied := *s.d
	m := New(p.clients(s.t), &copied, func(string) {})
	m.lookEvery = 15 * time.Second
	return command(ctx, m, &view{s.simulation, p, ""})
}

func (s *scripted) succeeds(script string, command func(context.Context, *Manager, Fleet) error) {
	s.t.Helper()
	if err := s.run(script, command); err != nil {
		s.t.Fatalf("with the script %q: %v", script, err)
	}
}

// fails expects the reason and the remedy within some time.
func (s *scripted) fails(script string, command func(context.Context, *Manager, Fleet) error, within time.Duration, remedy string) {
	s.t.Helper()
	began := time.Now()
	err := s.run(script, command)
	if !strings.Contains(fmt.Sprint(err), "exit status 3\n    no disk\nCorrect the cause, and run `ecsctl dep "+remedy) ||
		time.Since(began) > within {
		s.t.Fatalf("with the script %q: got %v after %s, want its failure within %s", script, err, time.Since(began), within)
	}
}

func (s *scripted) create(ctx context.Context, m *Manager, f Fleet) error {
	if _, err := m.Create(ctx, s.p, false); err != nil {
		return err
	}
	return m.AwaitNodes(ctx, f)
}

func (s *scripted) upgrade(ctx context.Context, m *Manager, f Fleet) error {
	return m.Upgrade(ctx, s.p, f, false)
}

func resize(to Scale) func(context.Context, *Manager, Fleet) error {
	return func(ctx context.Context, m *Manager, f Fleet) error {
		if err := m.SetAgents(ctx, to, false); err != nil {
			return err
		}
		return m.AwaitAgents(ctx, f)
	}
}

// agents returns how many machines without a control node take tasks, and how many were ever made.
func (s *scripted) agents() (working, made int) {
	s.change(func() {
		for _, n := range s.nodes {
			if n.Labels[labelRole] == roleAgent {
				made++
				if n.takes() {
					working++
				}
			}
		}
	})
	return working, made
}

// watch returns a function that tells the least number of working agents since this call.
func (s *scripted) watch() (least func() int) {
	fewest := maxNodes
	s.running.Go(func() {
		for wait.Sleep(s.ctx, time.Second) == nil {
			working, _ := s.agents()
			s.change(func() { fewest = min(fewest, working) })
		}
	})
	return func() (n int) {
		s.change(func() { n = fewest })
		return n
	}
}

// expectClean checks that only the machines, templates and script of the last command are left.
func (s *scripted) expectClean(script string, agents int) {
	s.t.Helper()
	s.expect(3, agents)
	s.succeeds(script, func(ctx context.Context, m *Manager, _ Fleet) error {
		names, err := m.store.objects(ctx, s.d.packagesBucket())
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, "setup/") })
		if len(names) != 1 || len(s.templates()) > 2 {
			s.t.Errorf("got the scripts %v and the templates %v, want one script", names, s.templates())
		}
		for _, i := range s.api.Instances() {
			if got := (&simulated{Instance: i}).attribute(attributeScript); !slices.Contains(names, got) {
				s.t.Errorf("%s has the script %s, want %v", i.Name, got, names)
			}
		}
		return err
	})
}

func TestACorrectedScriptCompletesAClusterThatNeverFormed(t *testing.T) {
	withScript(t, 4, func(s *scripted) {
		s.fails(failsSlowly, func(ctx context.Context, m *Manager, _ Fleet) error {
			if _, err := m.Create(ctx, s.p, false); err != nil {
				return err
			}
			_, err := m.AwaitCluster(ctx, time.Hour)
			return err
		}, 7*time.Minute, "create")
		s.succeeds("good", s.create)
		s.succeeds("good", resize(Scale{Min: 2, Max: 2}))
		s.expect(3, 2)
	})
}

func TestABrokenScriptStopsAtTheFirstControlNode(t *testing.T) {
	withScript(t, 3, func(s *scripted) {
		s.succeeds("good", s.create)
		for range 2 {
			before := s.api.Instances()
			s.fails(failsEverywhere, s.upgrade, 4*time.Minute, "upgrade")
			isNew := func(i *compute.Instance) bool {
				return !slices.ContainsFunc(before, func(old *compute.Instance) bool { return old.Name == i.Name })
			}
			if s.count(roleControl) != 4 || !slices.ContainsFunc(s.api.Instances(), isNew) {
				t.Fatalf("got %d control instances, want the three members and a new attempt", s.count(roleControl))
			}
		}
		s.succeeds("good", s.upgrade)
		s.expectClean("good", 0)
	})
}

func TestABrokenScriptLeavesTheAgentsAsTheyWere(t *testing.T) {
	// Each pair has a broken script and the script of the next upgrade, which reverts or corrects it.
	scripts := [][2]string{{failsOnAgents, "good"}, {failsInOneZone, "corrected"}, {hangsOnAgents, "good"}}
	for _, pair := range scripts[:scale.Of(2, 3)] {
		broken, next := pair[0], pair[1]
		t.Run(broken, func(t *testing.T) {
			withScript(t, 7, func(s *scripted) {
				s.succeeds("good", s.create)
				least := s.watch()
				if broken != hangsOnAgents {
					s.fails(broken, s.upgrade, 25*time.Minute, "upgrade")
				} else if err := s.run(broken, s.upgrade); !strings.Contains(fmt.Sprint(err), "has not joined within 25m") {
					t.Fatalf("got %v, want the end of the upgrade", err)
				}
				// Nobody watches from here on.
				all := func() bool { working, _ := s.agents(); return working == 4 }
				s.await("4 working agents", all)
				if least() < 3 {
					t.Errorf("only %d of 4 agents were working", least())
				}
				_, before := s.agents()
				s.lose(roleAgent)
				s.await("4 working agents after a preemption", all)
				time.Sleep(4 * time.Minute) // simulated time, in which the scaler must do nothing more
				if _, made := s.agents(); made != before+1 {
					t.Errorf("%d machines were made for one that was lost", made-before)
				}
				s.await("news of the halt on the control nodes", func() (told bool) {
					s.change(func() { told = strings.Contains(s.leader.control.scalerError, "the upgrade has stopped") })
					return told
				})
				s.succeeds(next, s.upgrade)
				s.expectClean(next, 4)
			})
		})
	}
}

func TestAnUpgradeTriesTheScriptOnAnAgentIfThereIsNone(t *testing.T) {
	withScript(t, 3, func(s *scripted) {
		s.succeeds("good", s.create)
		s.succeeds("good", resize(Scale{Min: 0, Max: 3}))
		s.fails(failsOnAgents, s.upgrade, 20*time.Minute, "upgrade")
		s.fails(failsOnAgents, s.upgrade, 5*time.Minute, "upgrade")
		if _, made := s.agents(); made != 2 {
			t.Errorf("%d agents were made, want one for each attempt", made)
		}
	})
}

func TestAScriptThatSpoilsAgentsStopsTheUpgrade(t *testing.T) {
	withScript(t, 4, func(s *scripted) {
		s.succeeds("good", s.create)
		if err := s.run(spoilsAgents, s.upgrade); !strings.Contains(fmt.Sprint(err), "no container starts") {
			t.Fatalf("got %v, want the end of the upgrade", err)
		}
		s.await("a working agent", func() bool { working, _ := s.agents(); return working == 1 })
	})
}

func TestAScriptThatSpoilsAControlMachineStopsTheUpgrade(t *testing.T) {
	withScript(t, 3, func(s *scripted) {
		s.succeeds("good", s.create)
		if err := s.run(spoilsAll, s.upgrade); !strings.Contains(fmt.Sprint(err), "no container starts") {
			t.Fatalf("got %v, want the end of the upgrade", err)
		}
		s.succeeds("good", s.upgrade)
		s.expectClean("good", 0)
	})
}

// Otherwise each attempt with a broken script could cost a working machine.
func TestAControlMachineThatRunsNoTasksIsReplacedFirst(t *testing.T) {
	view := &fleetView{Cluster: new(api.Cluster), agents: map[string]*api.Node{}}
	var old []*Instance
	for _, name := range []string{"working", "spoiled"} {
		old = append(old, &Instance{Name: name})
		view.Voters = append(view.Voters, api.Voter{ID: name, Name: name})
		view.agents[name] = new(api.Node)
	}
	view.agents["spoiled"].Unfit = "no container starts"
	if new(replacement).order(old, view); old[0].Name != "spoiled" {
		t.Errorf("the %s machine goes first", old[0].Name)
	}
}

func TestARolloutEndsWithoutEcsctl(t *testing.T) {
	withScript(t, 3, func(s *scripted) {
		s.succeeds("good", s.create)
		s.succeeds("good", resize(Scale{Min: 0, Max: 3}))
		err := s.run("newer", func(ctx context.Context, m *Manager, f Fleet) error {
			ctx, interrupt := context.WithCancel(ctx)
			defer interrupt()
			s.running.Go(func() {
				for s.count(roleAgent) == 0 && wait.Sleep(ctx, time.Second) == nil {
				}
				interrupt()
			})
			return s.upgrade(ctx, m, f)
		})
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("got %v, want an interrupted upgrade", err)
		}
		s.await("as few agents as before", func() bool { return s.count(roleAgent) == 0 })

		// A later failure is no reason to go back to the template from before the upgrade.
		s.change(func() { s.badLuck = true })
		s.fails("newer", resize(Scale{Min: 1, Max: 1}), 4*time.Minute, "upgrade")
		s.succeeds("newer", resize(Scale{Min: 1, Max: 1}))
	})
}

func TestAnUnfinishedRolloutIsNothingToFallBackOn(t *testing.T) {
	s := Scale{Template: "proven"}
	for _, template := range []string{"untried", "next"} {
		s.rollOut(template, Setup{GVisor: true})
	}
	if s.Rollout.From != "proven" {
		t.Errorf("a failure would lead back to the template %s", s.Rollout.From)
	}
}

func TestASpotMachineThatStopsHasNotFailedYet(t *testing.T) {
	spot := &Instance{Name: "s", Status: "TERMINATED", Spot: true, script: true}
	all := []*agent{{Instance: spot, current: true, worked: now}}
	if new(setupWatch).judge(t.Context(), all); all[0].failure != nil {
		t.Errorf("a preemption counts as %v", all[0].failure)
	}
	if p := decide(all, 1, 1, now); len(p.delete) > 0 {
		t.Error("a script that switches machines off would be tried in a tight loop")
	}
}

func TestAScriptThatNeverWorkedOnAgentsIsRetriedSlowly(t *testing.T) {
	withScript(t, 3, func(s *scripted) {
		s.succeeds(failsOnAgents, s.create)
		s.fails(failsOnAgents, resize(Scale{Min: 1, Max: 1}), 4*time.Minute, "upgrade")
		began := time.Now()
		s.await("two attempts", func() bool { _, made := s.agents(); return made == 2 })
		if took := time.Since(began); took < faultyFor {
			t.Errorf("the failed machine was replaced after %s", took)
		}
		s.succeeds("good", s.upgrade)
		s.expectClean("good", 1)
	})
}

func TestMachinesFailWithoutAReport(t *testing.T) {
	stopped := &agent{Instance: &Instance{Name: "s", Status: "TERMINATED", script: true}, current: true, worked: now}
	noGVisor := &agent{Instance: &Instance{Status: "RUNNING", gvisor: true},
		node: &api.Node{Attributes: map[string]string{task.AttributeGVisorWhy: "no kernel"}}}
	new(setupWatch).judge(t.Context(), []*agent{stopped, noGVisor})
	if stopped.failure == nil || noGVisor.failure == nil {
		t.Fatalf("got %v and %v, want two failures", stopped.failure, noGVisor.failure)
	}
	for after, want := range map[time.Duration]string{time.Minute: "", time.Hour: "s"} {
		if got := named(decide([]*agent{stopped}, 1, 1, now.Add(after)).delete); got != want {
			t.Errorf("after %s: got %q deleted, want %q", after, got, want)
		}
	}
}
