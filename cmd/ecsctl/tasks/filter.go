package tasks

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// WithTag adds the tag latest to an image that has neither a tag nor a digest.
func WithTag(image string) string {
	last := image[strings.LastIndexByte(image, '/')+1:]
	if strings.ContainsAny(last, ":@") {
		return image
	}
	return image + ":latest"
}

const filterKeys = "label, name, id, status, exited or ancestor"

// statesByStatus has the states of a task for each value of the filter status. It includes the
// words of docker ps.
var statesByStatus = map[string][]string{
	api.StatePending: {api.StatePending}, api.StateAssigned: {api.StateAssigned},
	api.StateRunning: {api.StateRunning}, api.StateFinished: {api.StateFinished}, api.StatePaused: {api.StatePaused},
	"created": {api.StatePending, api.StateAssigned}, "exited": {api.StateFinished},
}

// taskFilter is the conditions of --filter. As in docker ps, a task must have all labels, and
// match one of the values of each other key.
type taskFilter struct {
	labels []string
	states []string                          // of the key status
	tests  map[string][]func(*api.Task) bool // by key
}

func parseFilters(texts []string) (*taskFilter, error) {
	f := &taskFilter{tests: make(map[string][]func(*api.Task) bool)}
	for _, text := range texts {
		key, value, _ := strings.Cut(text, "=")
		if err := f.parse(key, value); err != nil {
			return nil, cli.Usagef("--filter %s: %w", text, err)
		}
	}
	return f, nil
}

func (f *taskFilter) parse(key, value string) error {
	if value == "" { // often a variable that is not set, which must not select all tasks
		return errors.New("want KEY=value, with the key " + filterKeys)
	}
	switch key {
	case "label":
		f.labels = append(f.labels, value)
	case "name":
		pattern, err := regexp.Compile(value)
		if err != nil {
			return err
		}
		f.add(key, func(t *api.Task) bool {
			name, named := t.Spec.Labels[api.NameLabel]
			return named && pattern.MatchString(name)
		})
	case "id":
		f.add(key, func(t *api.Task) bool { return strings.HasPrefix(t.ID, strings.ToLower(value)) })
	case "status":
		states := statesByStatus[value]
		if states == nil {
			return errors.New("want pending, assigned, running, paused or finished; created stands for the first two, and exited for finished")
		}
		f.states = append(f.states, states...)
		f.add(key, func(t *api.Task) bool { return slices.Contains(states, t.Status()) })
	case "exited":
		code, err := strconv.Atoi(value)
		if err != nil {
			return errors.New("want an exit code")
		}
		f.add(key, func(t *api.Task) bool { return t.ExitCode != nil && *t.ExitCode == code })
	case "ancestor":
		f.add(key, func(t *api.Task) bool { return t.Spec.Image == WithTag(value) })
	default:
		return errors.New("tasks can be filtered by " + filterKeys)
	}
	return nil
}

func (f *taskFilter) add(key string, test func(*api.Task) bool) {
	f.tests[key] = append(f.tests[key], test)
}

// matches checks all conditions but the labels, which the service checks.
func (f *taskFilter) matches(t *api.Task) bool {
	for _, tests := range f.tests {
		if !slices.ContainsFunc(tests, func(test func(*api.Task) bool) bool { return test(t) }) {
			return false
		}
	}
	return true
}

// isAboutState reports whether a filter chooses between finished and other tasks itself.
func isAboutState(filter string) bool {
	return strings.HasPrefix(filter, "status=") || strings.HasPrefix(filter, "exited=")
}

// checkLabels refuses a label without a name, which is often a variable that is not set.
func checkLabels(labels []string) error {
	for _, l := range labels {
		if l == "" || l[0] == '=' {
			return cli.Usagef("label %q: want NAME or NAME=value", l)
		}
	}
	return nil
}
