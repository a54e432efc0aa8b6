package api

import (
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"ecs/proto/api"
)

// fill sets a field and, recursively, its fields to random values, and leaves some of
// them at zero. So the test finds fields that marshalTask does not write.
func fill(r *rand.Rand, v reflect.Value) {
	if v.Type() == reflect.TypeFor[time.Time]() {
		v.Set(reflect.ValueOf(time.Unix(r.Int64N(1e10), r.Int64N(1e9)).In(time.FixedZone("", r.IntN(3)*3600))))
		return
	}
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if r.IntN(3) > 0 {
				fill(r, v.Field(i))
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(r, v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), r.IntN(3), 3))
		for i := range v.Len() {
			fill(r, v.Index(i))
		}
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"a": "b", "c<": ""}))
	case reflect.String:
		v.SetString([]string{"", "plain", `quote " and \`, "<b>&", "\u2028é\x7f\n\xff"}[r.IntN(5)])
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Float64:
		v.SetFloat(float64(r.Int64N(1e9)) / 1000)
	case reflect.Int, reflect.Int64:
		v.SetInt([]int64{0, 1, -1, 1 << 20, r.Int64N(1e15)}[r.IntN(5)])
	default:
		panic("unexpected kind of field: " + v.Kind().String())
	}
}

func TestTasksAreMarshalledAsEncodingJSONDoes(t *testing.T) {
	const seed = 1
	r := rand.New(rand.NewPCG(seed, 0))
	for range 2000 {
		var v api.Task
		fill(r, reflect.ValueOf(&v).Elem())
		want, err := json.Marshal(&v)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := marshalTask(&v); err != nil || string(got) != string(want) {
			t.Fatalf("seed %d: got\n%s, %v, want\n%s", seed, got, err, want)
		}
	}
	v := api.Task{SubmittedAt: time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC)}
	if got, err := marshalTask(&v); err == nil {
		t.Errorf("got %s, want an error for a year that RFC 3339 does not allow", got)
	}
}
