package sandboxes_test

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"ecs/control/relay"
	"ecs/control/state"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
	"ecs/test/fake/layers"
)

// brokenTemplate returns a running sandbox with auto_resume, whose start command fails in each later container.
// Only with the variable ECS_ON_START in env does a fork know of that command beforehand.
func brokenTemplate(t *testing.T, env string) (*apitest.World, task.ID, string) {
	w := apitest.NewSandboxWorld(t, apitest.KeepingFiles(new(storetest.Memory)))
	image := w.Pushed("template", layers.File("a", "a"))
	id := w.Submitted(`{"image":"` + image.Name + `","idle":true,"auto_resume":true,"env":["` + env + `"]}`)
	w.Start(id)
	w.Helper.Answer(func(c apitest.HelperConn, q sandbox.Request) bool {
		if q.Name == sandbox.OnStartName {
			c.SendReply(sandbox.Reply{Status: &apitest.EndedCommand})
			c.SendReply(sandbox.Reply{Status: &apitest.EndedCommand})
		}
		return q.Name == sandbox.OnStartName
	})
	return w, id, "/v2/tasks/" + string(id)
}

func TestACallThroughALaggingNodeReportsAFailedStartCommand(t *testing.T) {
	w, id, path := brokenTemplate(t, "A=b")
	w.Do(http.MethodPost, path+"/fork", "")
	// The agent no longer has the container, and this node learns of the pause only during the call.
	refusals := make([]error, 1000)
	for i := range refusals {
		refusals[i] = relay.ErrNotReady
	}
	w.Helper.Fail(nil, refusals)
	var call sync.WaitGroup
	var got apitest.Answer
	call.Go(func() { got, _ = w.Try(http.MethodPost, path+"/exec", echo) })
	apitest.Eventually(t, "the call at the agent", func() bool { return w.Helper.Refusals() < len(refusals) })
	attempt := w.Snapshot().Task(id).Live().AttemptID(id)
	w.Apply(state.NoteSaved{AttemptID: attempt, Digest: w.Snapshot().Task(id).Saved.Digest, Cause: task.PauseRequested,
		Freeze: 100})
	w.Apply(state.Finish{AttemptID: attempt, Result: task.Result{Outcome: task.Paused}})
	apitest.Eventually(t, "the resume", func() bool { return w.Snapshot().Task(id).Paused == nil })
	w.Helper.Fail(nil, nil)
	w.Start(id)
	call.Wait()
	w.ProblemSays(got, http.StatusConflict, api.CodeStartCommand, "paused again")
}

func TestTheFirstCallIntoAForkThatHasWaitedReportsItsStartCommand(t *testing.T) {
	w, id, path := brokenTemplate(t, "A=b")
	forks, err := w.Client().Sandbox(string(id)).Fork(t.Context(), api.ForkRequest{})
	if err != nil {
		t.Fatal(err)
	}
	fork := task.ID(forks[0].ID())
	place := state.Decision{Task: fork, Attempt: 1, Node: "a1", Epoch: w.Snapshot().Node("a1").Epoch}
	w.Apply(state.Place{Decisions: []state.Decision{place}})
	w.ProblemSays(w.Do(http.MethodPost, "/v2/tasks/"+string(fork)+"/exec", echo), http.StatusConflict,
		api.CodeStartCommand, "exit code 3")
	if got := w.Do(http.MethodPost, path+"/exec", echo); got.Status >= http.StatusBadRequest {
		t.Errorf("the original: got %s", got.Body)
	}
}

func TestARepeatedForkDoesNotCancelACopyThatIsBeingRepaired(t *testing.T) {
	w, _, path := brokenTemplate(t, "ECS_ON_START=false")
	var first sync.WaitGroup
	first.Go(func() { _, _ = w.Try(http.MethodPost, path+"/fork", "", api.HeaderIdempotencyKey, "k") })
	var fork *task.Task
	apitest.Eventually(t, "the copy", func() bool {
		fork = w.Snapshot().ByKey(apitest.Alice, "k/fork-1")
		return fork != nil
	})
	attempt := task.AttemptID{Task: fork.ID, Attempt: 1, Epoch: w.Snapshot().Node("a1").Epoch}
	w.Apply(state.Place{Decisions: []state.Decision{{Task: fork.ID, Attempt: 1, Node: "a1", Epoch: attempt.Epoch}}})
	w.Apply(state.Progress{AttemptID: attempt, StartedAt: time.Now().Add(-time.Hour)})
	first.Wait()
	got := w.Do(http.MethodPost, path+"/fork", "", api.HeaderIdempotencyKey, "k")
	if got.Status != http.StatusAccepted || w.Snapshot().Task(fork.ID).Ending() {
		t.Errorf("got %s", got.Body)
	}
}
