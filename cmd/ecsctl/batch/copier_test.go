package batch

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"ecs/proto/api"
)

// leavingAPage returns a service whose items have each left /out/page with the text "hi".
func leavingAPage(t *testing.T, results ...api.BatchResult) *service {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	w.WriteHeader(&tar.Header{Name: "out/", Typeflag: tar.TypeDir, Mode: 0o755})
	w.WriteHeader(&tar.Header{Name: "out/page", Mode: 0o644, Size: 2})
	w.Write([]byte("hi"))
	w.Close()
	for i := range results {
		results[i].Outputs = &api.Outputs{Bytes: int64(archive.Len()), Entries: 2, SHA256: fmt.Sprintf("%x", sha256.Sum256(archive.Bytes()))}
	}
	s := newService(t, len(results), results...)
	s.tar = archive.Bytes()
	return s
}

func TestResultsAreNamedAfterTheirInputs(t *testing.T) {
	first, second := exited(0, 0, "", ""), exited(1, 0, "", "")
	first.Name, first.Cells, second.Cells = "../n", map[string]string{"id": "7", "kind": "x"}, map[string]string{"id": "8", "kind": "x"}
	for command, files := range map[string]string{
		"run --output /out:r/{} i":                    "r/a/page r/tmp/b/page",
		"retry --last --output /out:r/{}":             "r/n/page r/arg1/page",
		"results --last --output /out/page:r/{id}.md": "r/7.md r/8.md",
		"results --last --output /out/page:r/{id}/":   "r/7/page r/8/page",
	} {
		inDirectoryWith(t)
		_, stderr, status := leavingAPage(t, first, second).run("a\n/tmp/b\n", strings.Fields(command)...)
		for name := range strings.FieldsSeq(files) {
			if got, err := os.ReadFile(name); string(got) != "hi" || status != 0 || strings.Contains(stderr, "warning") {
				t.Errorf("%s: got %q, %v with status %d: %s", command, got, err, status, stderr)
			}
		}
	}
	for local, want := range map[string]string{"r/{kind}": "has the same name", "r/{other}": "which are {id}, {kind}"} {
		s := leavingAPage(t, first, second)
		_, stderr, status := s.run("", "retry", "--output", "/out:"+local, id)
		if mentions(t, stderr, want); status != 1 || len(s.keys) > 0 {
			t.Errorf("%s: status %d after %d retries", local, status, len(s.keys))
		}
	}
}

func TestASecondBatchIntoOneFolderGetsANotice(t *testing.T) {
	for _, command := range []string{"run --output /out:r i", "run --output /out:r/{}.d i", "results --last --output /out:r"} {
		inDirectoryWith(t, "r/README", "")
		for round, line := range []string{"a", "b"} {
			_, stderr, status := leavingAPage(t, exited(0, 0, "", "")).run(line, strings.Fields(command)...)
			if strings.Contains(stderr, "earlier results") != (round == 1) || status != 0 {
				t.Errorf("%s, round %d: got %q with status %d", command, round, stderr, status)
			}
		}
	}
}

func TestARetryTellsOfStaleFiles(t *testing.T) {
	inDirectoryWith(t, "d/000000/page", "old", "d/000000/error.log", "old")
	s := leavingAPage(t, exited(0, 0, "", ""))
	retry := s.batch()
	retry.RetryOf = otherID
	s.intercept(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.Method == http.MethodPost && json.NewEncoder(w).Encode(retry) == nil
	})
	_, stderr, _ := s.run("", "retry", "--last")
	mentions(t, stderr, "were not copied", "ecsctl batch results --output /out:DIRECTORY "+id)
	_, stderr, _ = s.run("", "retry", "--last", "--output", "/out:d")
	if mentions(t, stderr, "d/000000/error.log is from an earlier run"); strings.Contains(stderr, "not copied") {
		t.Errorf("with --output: got %s", stderr)
	}
}

func TestAFileThatIsCopiedAgainIsNotStale(t *testing.T) {
	for _, output := range []string{"/out:./d", "/out/page:{}.txt"} {
		inDirectoryWith(t)
		s := leavingAPage(t, exited(0, 0, "", ""))
		for range 2 {
			if _, stderr, status := s.run("", "results", "--last", "--output", output); status != 0 || strings.Contains(stderr, "from an earlier run") {
				t.Errorf("%s: got %q with status %d", output, stderr, status)
			}
		}
	}
}

func TestAskingAgainIsNoRemedyForAnOutputThatWasNeverWritten(t *testing.T) {
	r := exited(0, 0, "", "")
	r.Outputs = &api.Outputs{Missing: []string{"/out"}}
	_, stderr, status := newService(t, 1, r).run("", "results", "--last")
	if mentions(t, stderr, "left nothing at /out", "a new `ecsctl batch run`"); status != 1 || strings.Contains(stderr, "to ask for") {
		t.Errorf("got %q with status %d", stderr, status)
	}
}
