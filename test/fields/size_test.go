package fields

import (
	"reflect"
	"strings"
	"testing"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// large is more than the part of state.Size that stands for all short texts, and less than a request may have.
const large = 16 << 10

var sizeRule = rule{list: "bounded", exceptions: bounded,
	lack: "can grow without counting in a task's size: count it in Size in control/state/change.go, so that its zero " +
		"value adds nothing. To leave it out, limit it in control/codec/spec.go"}

// The size limits the memory of waiting tasks. Numbers and booleans outside of lists cannot grow, so they need no decision.
func TestEveryFieldCountsInTheSizeOrIsBounded(t *testing.T) {
	counts := map[string]bool{}
	for _, l := range leavesOf[task.Spec]() {
		var with task.Task
		if added := enlarge(t, reflect.ValueOf(&with.Spec), l.index); added > 0 {
			counts[l.name] = state.Size(&with)-state.Size(new(task.Task)) >= added
		}
	}
	sizeRule.enforce(t, counts)
}

func TestNoRequestMakesABoundedFieldLarge(t *testing.T) {
	for i := range samples() {
		for _, enlarged := range leavesOf[api.TaskRequest]() {
			sample := samples()[i]
			if enlarge(t, reflect.ValueOf(&sample), enlarged.index) == 0 {
				continue
			}
			r, err := codec.ParseTask(body(t, sample))
			if err != nil {
				continue // The parser keeps the bound.
			}
			for _, l := range leavesOf[task.Spec]() {
				if sizeRule.excepts(l.name) && len(body(t, l.in(&r.Spec).Interface())) >= large {
					t.Fatalf("Spec.%s is in bounded in %s, but a large %s is accepted: limit it in control/codec/spec.go, "+
						"or count it in Size in control/state/change.go", l.name, samplesFile, enlarged.json)
				}
			}
		}
	}
}

// enlarge makes the innermost text, list or map on the way to a leaf large. It returns at least how many
// bytes that has added, or 0 if nothing on the way can grow.
func enlarge(t *testing.T, v reflect.Value, index []int) int64 {
	switch v.Kind() {
	case reflect.String:
		v.SetString(strings.Repeat("x", large))
		return large
	case reflect.Struct:
		if len(index) == 0 {
			t.Fatalf("teach enlarge in test/fields/size_test.go to enlarge a %s in a map", v.Type())
		}
		return enlarge(t, v.Field(index[0]), index[1:])
	case reflect.Pointer:
		return enlarge(t, element(v), index)
	case reflect.Slice:
		if added := enlarge(t, element(v), index); added > 0 {
			return added
		}
		v.Set(reflect.MakeSlice(v.Type(), large, large))
		return large
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		added := enlarge(t, key, nil) + enlarge(t, value, nil)
		if added == 0 {
			t.Fatalf("teach enlarge in test/fields/size_test.go to enlarge a %s", v.Type())
		}
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
		return added
	}
	return 0
}
