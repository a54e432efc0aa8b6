package tasks

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"ecs/proto/api"
)

// taskView makes the data for a template. It has a task's fields under the names of api.Task and
// docker ps (.State, .Names), of docker inspect (.State.ExitCode), and of the JSON (.exit_code).
type taskView struct {
	names       []string // of the fields and labels in the template
	stateObject bool     // .State is the object of docker inspect instead of a text
	complete    bool     // fill in the objects and labels that the task lacks
}

// taskFields is the data for a template.
type taskFields map[string]any

// Label returns the value of a label.
func (f taskFields) Label(name string) string { return f["Labels"].(labelSet)[name] }

// MarshalJSON makes {{json .}} the task as the service has it.
func (f taskFields) MarshalJSON() ([]byte, error) { return json.Marshal(f["Task"]) }

// labelSet is the labels of a task.
type labelSet map[string]string

// String returns them as NAME=value, sorted and separated by commas.
func (l labelSet) String() string { return strings.Join(labelPairs(l), ",") }

// absent stands for an object or list that a task lacks. It is always nil, so it is false in a
// condition, and its members are absent too.
type absent map[string]absent

// String makes an absent value print as empty text.
func (absent) String() string { return "" }

func (v taskView) of(t api.Task) taskFields {
	t.Spec.Labels = v.labels(t.Spec.Labels)
	var members map[string]any
	text, _ := json.Marshal(&t) // it was read from JSON
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&members)
	v.fill(members, reflect.TypeOf(t))
	f := taskFields(members)
	for field, value := range reflect.ValueOf(t).Fields() {
		switch {
		case value.Kind() != reflect.Pointer || !value.IsNil():
			f[field.Name] = value.Interface()
		case v.complete:
			f[field.Name] = reflect.New(field.Type.Elem()).Interface()
		default:
			f[field.Name] = absent(nil)
		}
	}
	name, labels := t.Spec.Labels[api.NameLabel], labelSet(t.Spec.Labels)
	maps.Copy(f, taskFields{"Task": &t, "Id": t.ID, "Name": name, "Names": name, "Image": t.Spec.Image, "Command": words(t.Spec.Command),
		"State": t.Status(), "Status": t.Status(), "Finished": t.Finished(), "ExitCode": "", "Labels": labels, "CreatedAt": t.SubmittedAt,
		"Config": map[string]any{"Image": t.Spec.Image, "Cmd": t.Spec.Command, "Env": t.Spec.Env, "Labels": labels}})
	if t.Finished() {
		f["Status"] = t.Outcome
	}
	if t.ExitCode != nil {
		f["ExitCode"], f["Status"] = *t.ExitCode, t.Outcome+" ("+codeText(t.ExitCode)+")"
	}
	if v.stateObject {
		f["State"] = newDockerState(&t)
	}
	return f
}

// labels returns a task's labels. A complete view adds every name that the template may ask for.
func (v taskView) labels(has map[string]string) labelSet {
	if !v.complete {
		return has
	}
	all := make(labelSet)
	for _, name := range v.names {
		all[name] = ""
	}
	maps.Copy(all, has)
	return all
}

// fill takes the decoded JSON of a value of type t, and adds the omitted members that the template names.
func (v taskView) fill(value any, t reflect.Type) any {
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		return v.fill(value, t.Elem())
	case t == reflect.TypeFor[map[string]string]():
		members, _ := value.(map[string]any)
		labels := make(labelSet)
		for name, text := range members {
			labels[name], _ = text.(string)
		}
		return v.labels(labels)
	case kind == reflect.Struct && t != reflect.TypeFor[time.Time]():
		members, there := value.(map[string]any)
		if !there && !v.complete {
			return absent(nil)
		}
		if !there {
			members = make(map[string]any)
		}
		for field := range t.Fields() {
			if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); slices.Contains(v.names, name) {
				members[name] = v.fill(members[name], field.Type)
			}
		}
		return members
	case value == nil && (kind == reflect.Slice || kind == reflect.Map):
		return absent(nil)
	case value == nil && kind == reflect.Bool && v.complete:
		return false
	case value == nil:
		return ""
	case kind == reflect.Slice:
		list, _ := value.([]any)
		for i := range list {
			list[i] = v.fill(list[i], t.Elem())
		}
	}
	return value
}

// dockerState is the State of docker inspect.
type dockerState struct {
	Status                                       string
	Running, Paused, Restarting, OOMKilled, Dead bool
	ExitCode                                     int
	Error                                        string
	StartedAt, FinishedAt                        string

	state string // of the task
}

func newDockerState(t *api.Task) dockerState {
	var started time.Time
	if n := len(t.Attempts); n > 0 {
		started = t.Attempts[n-1].Started
	}
	s := dockerState{Status: "created", OOMKilled: t.Outcome == api.OutcomeOOMKilled, Error: t.Reason, state: t.Status(),
		StartedAt: started.Format(time.RFC3339Nano), FinishedAt: t.FinishedAt.Format(time.RFC3339Nano)}
	switch t.Status() {
	case api.StatePaused:
		s.Status, s.Paused = "paused", true
	case api.StateRunning:
		s.Status, s.Running = "running", true
	case api.StateFinished:
		s.Status, s.ExitCode = "exited", ExitStatus(t)
	}
	return s
}

// String returns the task's state, so that {{.State}} is the same in every template.
func (s dockerState) String() string { return s.state }
