package codec_test

import (
	"reflect"
	"testing"
	"time"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
)

func FuzzARetryHasAConsistentTask(f *testing.F) {
	for _, seed := range []string{"", `{"resources":{"cpu":3,"memory":"64MiB"}}`, `{"resources":{"cpu_limit":0.01},"timeouts":{"grace":"0s"}}`,
		`{"env":["A={a}"],"secret_env":["B=b"],"secrets":["C=c"]}`,
		`{"image":"x","allow_hosts":["a.test"],"files_tar":"tar","files_digest":"d","rate":1,"halt":{"failures":1},"failed_only":true}`} {
		f.Add([]byte(seed))
	}
	spec := task.Spec{Image: "i:1", Resources: task.Resources{MemoryReservation: 100 << 20}}.WithDefaults(task.V2, false)
	f.Fuzz(func(t *testing.T, body []byte) {
		h, _, err := codec.ParseBatchRetry(body, &state.Batch{Template: &task.Task{Spec: spec}, Parallel: 1})
		if err != nil {
			return
		}
		if s := h.Spec; s.Image == "" || h.Parallel < 1 || s.Resources.MilliCPU > s.Resources.MilliCPULimit || !reflect.DeepEqual(s, s.WithDefaults(task.V2, false)) {
			t.Errorf("got %+v, which no new batch could have", h)
		}
	})
}

func TestTheLeaseOfARetryFollowsItsRunLimitUnlessItWasRequested(t *testing.T) {
	for requested, want := range map[time.Duration]time.Duration{0: 2 * time.Minute, 25 * time.Second: 25 * time.Second} {
		spec := task.Spec{Image: "i:1", Lease: requested}.WithDefaults(task.V2, false)
		h, _, err := codec.ParseBatchRetry([]byte(`{"timeouts":{"run":"1h"}}`), &state.Batch{Template: &task.Task{Spec: spec}, Parallel: 1})
		if err != nil || h.Spec.Lease != want {
			t.Errorf("requested %s: got a lease of %s and %v, want %s", requested, h.Spec.Lease, err, want)
		}
	}
}
