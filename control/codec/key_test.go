package codec

import (
	"testing"

	"ecs/internal/access"
	"ecs/internal/task"
)

func FuzzParseKey(f *testing.F) {
	for _, seed := range []string{`{"role":"run"}`, `{"role":"backup"}`, `{"name":"x","role":"admin","rate":1,"concurrency":0,"quota":5}`, `{"role":1}`, `[]`, "{\"role\":\"run\",\"rate\":1e3}"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		k, err := ParseKey(body)
		if err != nil {
			return
		}
		if _, unknown := access.ParseRole(string(k.Role)); unknown != nil || len(k.Name) > maxKeyName || k.ID != "" || k.Hash != "" {
			t.Errorf("got %+v", k)
		}
		for _, n := range []int{k.Limits.Rate, k.Limits.Concurrency, k.Limits.Quota} {
			if n < access.NoLimit || n > access.MaxLimit {
				t.Errorf("got %+v", k.Limits)
			}
		}
	})
}

// FuzzKeyChange checks that what is accepted stays within the limits.
func FuzzKeyChange(f *testing.F) {
	for _, seed := range []string{`{"rate":null}`, `{"max_cpu":"250m","networks":["egress"],"registries":["a.b/c"]}`, `{"weight":-1}`, `{"capabilities":["ALL"]}`, `[]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		k, fields, err := ParseKeyChange(body)
		if err != nil {
			return
		}
		c := k.Ceilings
		if len(fields) == 0 || c.Running < 0 || c.Running > access.MaxLimit || c.Weight < 0 || c.Weight > access.MaxWeight || c.Run < 0 || c.Run > task.MaxTimeout ||
			c.MilliCPU < 0 || c.Memory < 0 || c.Registries != nil && len(c.Registries) == 0 || len(c.Capabilities) > len(task.DockerCaps()) {
			t.Errorf("%s: got %+v", body, k)
		}
	})
}

func FuzzParseKeyRotation(f *testing.F) {
	for _, seed := range []string{``, `{}`, `{"overlap":"1h"}`, `{"overlap":"-1s"}`, `{"overlap":"31d"}`, `{"overlap":1}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if overlap, err := ParseKeyRotation(body); err == nil && (overlap < 0 || overlap > access.MaxOverlap) {
			t.Errorf("accepted the overlap %s", overlap)
		}
	})
}
