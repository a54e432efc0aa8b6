package images

import (
	"bytes"
	"errors"
	"testing"

	"ecs/internal/task"
	"ecs/test/fake/layers"
)

func FuzzParseConfig(f *testing.F) {
	good := layers.Config(layers.File("a", "b"))
	f.Add(good)
	f.Add(append([]byte(`{"RootFS":{"diff_ids":["x"]},"config":{"Env":["A=<"],"Volumes":{"/v":{}}},`), good[1:]...))
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, text []byte) {
		c, err := parseConfig(text)
		if err != nil {
			if !errors.Is(err, &task.Error{Code: task.CodeInvalidImage}) {
				t.Errorf("got %v, want a refusal", err)
			}
			return
		}
		if stored, err := parseConfig(c.encode()); err != nil || !bytes.Equal(stored.encode(), c.encode()) {
			t.Errorf("what is stored cannot be read again: %s, %v", c.encode(), err)
		}
	})
}
