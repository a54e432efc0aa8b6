package livecopy

import (
	"archive/tar"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// The task chooses the tar, but only the user's arguments choose the local names.
func TestAHostileTarWritesOnlyWhatWasAskedFor(t *testing.T) {
	dir := tar.Header{Name: "out/", Typeflag: tar.TypeDir, Mode: 0o755}
	link := func(name, to string) tar.Header {
		return tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: to}
	}
	for name, c := range map[string]struct {
		entries []tar.Header
		want    []string
		fails   bool
	}{
		"a neighbour":           {[]tar.Header{dir, {Name: "out/a"}, {Name: ".bashrc"}}, []string{"out", "out/a"}, false},
		"only another name":     {[]tar.Header{{Name: ".bashrc"}}, nil, true},
		"a parent":              {[]tar.Header{dir, {Name: "out/../../a"}}, nil, true},
		"a link as the source":  {[]tar.Header{link("out", "/srv"), {Name: ".bashrc"}}, nil, true},
		"a link that leads out": {[]tar.Header{dir, link("out/l", "../..")}, []string{"out"}, true},
		"a link that stays":     {[]tar.Header{dir, {Name: "out/a"}, link("out/l", "/srv/out/a")}, []string{"out", "out/a", "out/l"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				out := tar.NewWriter(w)
				defer out.Close()
				for _, h := range c.entries {
					out.WriteHeader(&h)
				}
			}))
			defer server.Close()
			client, err := api.New([]string{server.URL}, "k", "s")
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			dest := t.TempDir()
			failed := From(t.Context(), new(cli.Console), client.Sandbox("t1"), "/srv/out", dest)
			var got []string
			fs.WalkDir(os.DirFS(dest), ".", func(name string, _ fs.DirEntry, err error) error {
				if _, lost := os.Stat(filepath.Join(dest, name)); name != "." && lost == nil {
					got = append(got, name)
				}
				return err
			})
			if (failed != nil) != c.fails || !slices.Equal(got, c.want) {
				t.Errorf("got %q, %v, want %q", got, failed, c.want)
			}
		})
	}
}
