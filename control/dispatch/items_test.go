package dispatch

import (
	"slices"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

func TestATasksOwnVariablesWin(t *testing.T) {
	got := withVariables([]string{"A=own", "CC=own"}, &task.Secrets{Env: []string{"B=own"}}, []string{"A=1", "B=2", "C=3"})
	if want := []string{"A=own", "CC=own", "C=3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAnAgentStopsWaitingForFilesThatTheLeaderHasGivenUp(t *testing.T) {
	leading(t, func(b *bench) {
		b.propose(state.UseLogVersion{LogVersion: state.LogVersionWholeBatches})
		a := b.connectWithLogVersion("a1", state.LogVersionWholeBatches, 0)
		for _, outcome := range []task.Outcome{task.StartFailed, task.Exited} {
			attempt := task.AttemptID{Task: task.ID(outcome), Attempt: 1, Epoch: b.epoch("a1")}
			b.propose(state.Submit{Task: &task.Task{ID: attempt.Task, Owner: "o", Spec: task.Spec{Image: "i:1", AwaitFiles: true}.WithDefaults(task.V2, false)}})
			b.propose(state.Place{Decisions: []state.Decision{{Task: attempt.Task, Attempt: 1, Node: "a1", Epoch: attempt.Epoch}}})
			b.propose(state.Finish{AttemptID: attempt, Node: "a1", Result: task.Result{Outcome: outcome, HasExit: outcome == task.Exited}})
			if stops := got(a, (*ecsv1.ControlMessage).GetStop); len(stops) != 1 {
				b.t.Errorf("after %s: got %v, want one stop, for the attempt that could not start", outcome, stops)
			}
		}
	})
}

func TestAnAgentGetsThePinOfABatchInAFormThatItKnows(t *testing.T) {
	leading(t, func(b *bench) {
		b.propose(state.UseLogVersion{LogVersion: state.LogVersionImagePins})
		for _, c := range []struct {
			agent    uint32
			pin      task.ImagePin
			image    string
			proposes bool
		}{
			{agent: state.LogVersionImagePins, image: "i:1", proposes: true},
			{agent: state.LogVersionImagePins, pin: task.ImagePin{Digest: "d"}, image: "i:1"},
			{agent: state.LogVersionImagePins - 1, image: "i:1"},
			{agent: state.LogVersionImagePins - 1, pin: task.ImagePin{Digest: "d"}, image: "i:1@d"},
			{agent: state.LogVersionImagePins - 1, pin: task.ImagePin{Digest: "d", LocalID: "l"}, image: "i:1"},
		} {
			spec, a := task.Spec{Image: "i:1"}, new(ecsv1.Assignment)
			batch := &state.Batch{Template: &task.Task{Spec: spec}, Image: c.pin}
			(&session{logVersion: c.agent}).withImagePin(b.srv.cfg.Snapshot(), batch, &spec, a)
			if spec.Image != c.image || a.GetProposeImage() != c.proposes {
				t.Errorf("%+v: got the image %s and %v", c, spec.Image, a)
			}
		}
	})
}

func TestAProgramGetsTheFileOfTheTimeZoneThatApplies(t *testing.T) {
	for _, c := range []struct {
		env, secretEnv, wantEnv []string
		wantFile                string
	}{
		{wantEnv: []string{"TZ=Europe/Berlin"}, wantFile: "Europe/Berlin"},
		{env: []string{"TZ=:Asia/Tokyo"}, wantEnv: []string{"TZ=:Asia/Tokyo"}, wantFile: "Asia/Tokyo"},
		{secretEnv: []string{"TZ=Asia/Tokyo"}, wantFile: "Asia/Tokyo"},
		{env: []string{"TZ=JST-9"}, wantEnv: []string{"TZ=JST-9"}},
		{env: []string{"TZ=../../etc/passwd"}, wantEnv: []string{"TZ=../../etc/passwd"}},
		{env: []string{"TZ="}, wantEnv: []string{"TZ="}},
	} {
		spec := task.Spec{Env: c.env}
		setTimeZone(&spec, c.secretEnv, "Europe/Berlin", func(string) bool { return false })
		file := ""
		if len(spec.Files) > 0 {
			file = strings.TrimPrefix(spec.Files[0].Path, zoneDirectory)
		}
		if !slices.Equal(spec.Env, c.wantEnv) || file != c.wantFile {
			t.Errorf("%+v: got the variables %q and the file %q", c, spec.Env, file)
		}
	}
}

func TestTheFileOfTheTimeZoneGivesWayToTheTasksOwn(t *testing.T) {
	const berlin = zoneDirectory + "Europe/Berlin"
	for own, wantAdded := range map[string]int{
		"/usr/share": 0, "/usr/share/zoneinfo": 0, berlin: 0, berlin + "/below": 0,
		"/usr/share/zone": 1, zoneDirectory + "Asia": 1, berlin + "2": 1,
	} {
		for _, spec := range []task.Spec{{Datasets: []task.DatasetMount{{Path: own}}}, {Files: []task.File{{Path: own}}}} {
			before := len(spec.Files)
			setTimeZone(&spec, nil, "Europe/Berlin", func(string) bool { return false })
			if added := len(spec.Files) - before; added != wantAdded || !slices.Contains(spec.Env, "TZ=Europe/Berlin") {
				t.Errorf("%s with %d data sets: got %d more files and %q", own, len(spec.Datasets), added, spec.Env)
			}
		}
	}
	var spec task.Spec
	setTimeZone(&spec, nil, "Europe/Berlin", func(path string) bool { return path == berlin })
	if len(spec.Files) > 0 {
		t.Error("the file replaces one from a tar")
	}
}
