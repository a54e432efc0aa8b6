package backup

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"ecs/proto/api"
)

func TestABackupNamesTheObjectStore(t *testing.T) {
	const inUse, joined = `{"enabled": true, "url": "gs://new"}`, "# A comment.\njoin: [a]\n"
	for name, c := range map[string]struct {
		status             int
		answer, file, want string
	}{
		"the founder has no file": {200, inUse, "", "object_store: gs://new\n"},
		"the store came later":    {200, inUse, "drain: 010s\n", "drain: 010s\nobject_store: gs://new\n"},
		"the store has moved":     {200, inUse, "object-store: gs://old\n", "object_store: gs://new\n"},
		"no store":                {200, `{}`, joined, joined},
		"no store and no file":    {200, `{}`, "", ""},
		"an earlier release":      {404, `{"status": 404, "code": "not_found"}`, joined, joined},
	} {
		t.Run(name, func(t *testing.T) {
			node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(c.status)
				_, _ = io.WriteString(w, c.answer)
			}))
			defer node.Close()
			client, err := api.New([]string{node.URL}, "key", "secret")
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			path := filepath.Join(t.TempDir(), "control.cluster.yaml")
			if c.file != "" {
				if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			got, err := clusterSettings(t.Context(), client, path)
			if err != nil || string(got) != c.want || (got == nil) != (c.want == "") {
				t.Errorf("got %q, %v, want %q", got, err, c.want)
			}
		})
	}
}
