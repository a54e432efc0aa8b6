package templates

import (
	"errors"
	"strings"
	"testing"

	"ecs/control/api/e2b"
)

func FuzzATemplateIDLeadsBackToItsImage(f *testing.F) {
	for _, id := range []string{"App", "a/b:V1", "a:default", "base:latest", "ecs.internal/a:default", "ecs.internal/ecs.internal/a", "a:1/b", ""} {
		f.Add(id)
	}
	f.Fuzz(func(t *testing.T, id string) {
		name, err := StoredName(id)
		wantRefusal(t, err)
		if back, _ := StoredName(ID(name)); back != name {
			t.Errorf("%q is the image %q, whose id %q is the image %q", id, name, ID(name), back)
		}
	})
}

func FuzzParseBuild(f *testing.F) {
	f.Add(`{"name":"a:b","tags":["c"],"cpuCount":1,"memoryMB":512}`)
	f.Add(`{"fromImage":"a","fromImageRegistry":{"type":"gcp"},"steps":[{"type":"ENV","args":["A","b"]},{"type":"COPY","args":["a"]}]}`)
	f.Fuzz(func(t *testing.T, body string) {
		b, err := parseBuildRequest(strings.NewReader(body))
		if wantRefusal(t, err); err == nil && len(b.Names) == 0 {
			t.Error("the build has no name")
		}
		_, err = parseOrder(strings.NewReader(body))
		wantRefusal(t, err)
	})
}

// wantRefusal fails if err is anything other than a refusal of the caller's request.
func wantRefusal(t *testing.T, err error) {
	t.Helper()
	if err != nil && !errors.As(err, new(*e2b.Error)) {
		t.Errorf("%T is no refusal: %v", err, err)
	}
}
