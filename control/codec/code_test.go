package codec

import (
	"testing"
	"time"

	"ecs/proto/api"
)

func FuzzCode(f *testing.F) {
	for _, seed := range []string{`{"code":"1","env":{"A":"b"},"timeout":"1s"}`, `{"code":"","timeout":"2h"}`, `{"env":[]}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if q, err := ParseCode(body); err == nil && (q.Timeout < 0 || time.Duration(q.Timeout) > api.MaxCodeTimeout || len(q.Env) > maxCodeVariables) {
			t.Errorf("got %+v, which exceeds a limit", q)
		}
	})
}
