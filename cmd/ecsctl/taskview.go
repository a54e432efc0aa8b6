package main

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"time"

	"ecs/proto/api"
)

// A template names the fields of a task in one of three ways: as api.Task and docker ps do
// (.State, .Names), as docker inspect does (.State.ExitCode), or as the task's JSON does
// (.exit_code).

// psTask is a task with the fields of docker ps.
type psTask struct {
	*api.Task
	Name, Names, Image, Command, Status string
	ExitCode                            any // empty if there is none
	Labels                              labelSet
	CreatedAt                           time.Time
}

func psView(t *api.Task) any { return newPSTask(t) }

func newPSTask(t *api.Task) psTask {
	name := t.Spec.Labels[nameLabel]
	v := psTask{Task: t, Name: name, Names: name, Image: t.Spec.Image, Command: words(t.Spec.Command), Status: t.State,
		ExitCode: "", Labels: t.Spec.Labels, CreatedAt: t.SubmittedAt}
	if t.Finished() {
		v.Status = t.Outcome
	}
	if t.ExitCode != nil {
		v.ExitCode, v.Status = *t.ExitCode, v.Status+" ("+exitText(t)+")"
	}
	return v
}

// Label returns the value of a label.
func (v psTask) Label(name string) string { return v.Labels[name] }

// MarshalJSON makes {{json .}} the task as the service has it.
func (v psTask) MarshalJSON() ([]byte, error) { return json.Marshal(v.Task) }

// labelSet is the labels of a task.
type labelSet map[string]string

// String returns them as NAME=value, sorted and separated by commas.
func (l labelSet) String() string { return strings.Join(labelPairs(l), ",") }

// dockerView returns a task with the fields of docker inspect that scripts ask for most.
func dockerView(t *api.Task) any {
	status, code := "created", 0
	switch t.State {
	case api.StateRunning:
		status = "running"
	case api.StateFinished:
		status, code = "exited", exitStatus(t)
	}
	return struct {
		psTask
		//lint:ignore ST1003 Docker spells it so.
		Id            string
		State, Config map[string]any
	}{newPSTask(t), t.ID,
		map[string]any{"Status": status, "Running": status == "running", "ExitCode": code,
			"OOMKilled": t.Outcome == api.OutcomeOOMKilled, "Error": t.Reason, "FinishedAt": t.FinishedAt.Format(time.RFC3339Nano)},
		map[string]any{"Image": t.Spec.Image, "Cmd": t.Spec.Command, "Env": t.Spec.Env, "Labels": t.Spec.Labels},
	}
}

// jsonView returns a task as its JSON. The members that this leaves out are empty.
func jsonView(t *api.Task) any {
	view := make(map[string]any)
	for field := range reflect.TypeFor[api.Task]().Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		view[name] = ""
	}
	text, _ := json.Marshal(t) // it was read from JSON
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&view)
	return view
}
