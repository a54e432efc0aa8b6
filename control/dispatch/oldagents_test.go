package dispatch

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"path"
	"reflect"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
)

// tarOf returns a tar in which every file consists of the letter x.
func tarOf(t testing.TB, entries ...tar.Header) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range entries {
		if err := w.WriteHeader(&h); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(bytes.Repeat([]byte("x"), int(h.Size))); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func gzipped(t testing.TB, plain []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := w.Write(plain)
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func fileEntry(name string, size int64) tar.Header {
	return tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o644, Size: size}
}

func directoryEntry(name string) tar.Header { return tar.Header{Typeflag: tar.TypeDir, Name: name} }

func withTar(data []byte, files ...task.File) task.Spec {
	return task.Spec{Image: "i:1", FilesTar: data, FilesTarSize: int64(len(data)), Files: files}
}

func TestATarOfPlainFilesBecomesAList(t *testing.T) {
	script := tar.Header{Typeflag: tar.TypeReg, Name: "./src/run", Mode: 0o4755, Size: 2, PAXRecords: map[string]string{"ECS.name": "run"}}
	plain := tarOf(t, directoryEntry("./"), directoryEntry("src/"), fileEntry("src/a", 1), script, fileEntry("/b", 3), fileEntry("src/a", 0))
	own := task.File{Path: "/b", Mode: 0o600, Content: []byte("own"), Size: 3}
	want := task.Spec{Image: "i:1", Files: []task.File{{Path: "/src/run", Mode: 0o755, Content: []byte("xx"), Size: 2}, {Path: "/src/a", Mode: 0o644, Content: []byte{}}, own}}
	for _, data := range [][]byte{plain, gzipped(t, plain)} {
		if got := withListedFiles(withTar(data, own)); !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestOtherTarsStayAsTheyAre(t *testing.T) {
	var most []tar.Header
	for i := range task.MaxFiles {
		most = append(most, fileEntry(fmt.Sprint("f", i), 1))
	}
	if got := withListedFiles(withTar(tarOf(t, most...))); len(got.Files) != task.MaxFiles {
		t.Errorf("got %d files, want %d", len(got.Files), task.MaxFiles)
	}
	a := fileEntry("dir/a", 600)
	damaged := gzipped(t, tarOf(t, a))
	damaged[len(damaged)-6]++ // its checksum
	for name, s := range map[string]task.Spec{
		"a link":                    withTar(tarOf(t, a, tar.Header{Typeflag: tar.TypeSymlink, Name: "l", Linkname: "dir"})),
		"a hard link":               withTar(tarOf(t, a, tar.Header{Typeflag: tar.TypeLink, Name: "l", Linkname: "dir/a"})),
		"an empty directory":        withTar(tarOf(t, directoryEntry("di"), a)),
		"too many files":            withTar(tarOf(t, append(most, a)...)),
		"too many with the list":    withTar(tarOf(t, most...), task.File{Path: "/own"}),
		"too many bytes":            withTar(gzipped(t, tarOf(t, fileEntry("a", maxListedTar)))),
		"a path that leads upwards": withTar(tarOf(t, fileEntry("a/../b", 1))),
		"a file of init":            withTar(tarOf(t, fileEntry(".ecs/init", 1))),
		"a file of the kernel":      withTar(tarOf(t, fileEntry("//proc/1/mem", 1))),
		"the root as a file":        withTar(tarOf(t, fileEntry(".", 1))),
		"no files":                  withTar(tarOf(t)),
		"an incomplete tar":         withTar(tarOf(t, a)[:700]),
		"a wrong checksum":          withTar(damaged),
		"no tar":                    withTar([]byte("text")),
	} {
		if got := withListedFiles(s); !reflect.DeepEqual(got, s) {
			t.Errorf("%s: got %d files, want the spec unchanged", name, len(got.Files))
		}
	}
}

func TestAgentsGetOnlyWhatTheirRulesHave(t *testing.T) {
	files, link := tarOf(t, fileEntry("a", 1)), tarOf(t, tar.Header{Typeflag: tar.TypeSymlink, Name: "l", Linkname: "a"})
	largeDefault := task.Spec{Image: "i:1", MaxOutput: task.MaxOutput, MaxOutputs: task.DefaultMaxResult}
	for name, tt := range map[string]struct {
		spec       task.Spec
		logVersion uint32
		want       task.Spec // with an image if it is assigned
		lacks      string
	}{
		"a tar":                     {spec: withTar(link), logVersion: version.Log, want: withTar(link)},
		"pull":                      {spec: task.Spec{Image: "i:1", Pull: task.PullAlways}, logVersion: version.Log, want: task.Spec{Image: "i:1", Pull: task.PullAlways}},
		"files for an older agent":  {spec: withTar(files), logVersion: 6, want: withTar(nil, task.File{Path: "/a", Mode: 0o644, Content: []byte("x"), Size: 1})},
		"a link for an older agent": {spec: withTar(link), logVersion: 6, lacks: "(files_tar)"},
		"always for an older agent": {spec: task.Spec{Pull: task.PullAlways}, logVersion: 6, lacks: "(pull)"},
		"exec for an older agent":   {spec: task.Spec{Exec: true}, logVersion: 6, lacks: "(exec, idle)"},
		"never for the first one":   {spec: task.Spec{Pull: task.PullNever}, lacks: "(pull)"},

		"much output for an older agent":  {spec: task.Spec{MaxOutput: task.MaxOutput + 1}, logVersion: 6, lacks: "(max_output)"},
		"few files for an older agent":    {spec: task.Spec{MaxOutputs: task.MaxOutputsBytes - 1}, logVersion: 6, lacks: "(max_outputs)"},
		"the defaults for an older agent": {spec: largeDefault, logVersion: 6, want: largeDefault},
	} {
		leading(t, func(b *bench) {
			var secrets task.Secrets
			spec := tt.spec
			spec.HideInput(&secrets)
			spec.Secrets = []byte("sealed")
			b.srv.cfg.OpenSecrets = func(task.ID, []byte) (task.Secrets, error) { return secrets, nil }
			a := b.connectWithLogVersion("a1", tt.logVersion, 0)
			b.propose(state.Submit{Task: &task.Task{ID: "t1", Spec: spec}, Node: "a1", Epoch: b.epoch("a1")})

			sent, result := got(a, (*ecsv1.ControlMessage).GetAssignment), b.log.store.Snapshot().Task("t1").Result
			tt.want.Env = []string{"ECS_TASK_ID=t1", "ECS_ATTEMPT=1"}
			switch {
			case tt.lacks != "":
				if len(sent) > 0 || result == nil || result.Outcome != task.Interrupted || !strings.Contains(result.Reason, tt.lacks+": install a newer one") {
					t.Errorf("%s: got %d assignments and %+v, want it interrupted for %s", name, len(sent), result, tt.lacks)
				}
			case len(sent) != 1 || !reflect.DeepEqual(wire.ToSpec(sent[0].GetSpec()), tt.want) || len(sent[0].GetSecrets().GetFilesTar()) > 0:
				t.Errorf("%s: got %v, want %+v", name, sent, tt.want)
			}
		})
	}
}

// FuzzListedFiles checks that an older agent gets only files that the API would accept.
func FuzzListedFiles(f *testing.F) {
	plain := tarOf(f, directoryEntry("src"), fileEntry("src/a", 3))
	f.Add(plain)
	f.Add(gzipped(f, plain))
	f.Fuzz(func(t *testing.T, data []byte) {
		files, size := withListedFiles(withTar(data)).Files, 0
		for _, file := range files {
			size += len(file.Content)
			if file.Path != path.Join("/", file.Path) || file.Path == "/" || task.ClosedToFiles(file.Path) || file.Mode > task.MaxFileMode || file.Size != int64(len(file.Content)) {
				t.Errorf("got the file %q with mode %o and size %d", file.Path, file.Mode, file.Size)
			}
		}
		if len(files) > task.MaxFiles || size > maxListedTar {
			t.Errorf("got %d files with %d bytes", len(files), size)
		}
	})
}
