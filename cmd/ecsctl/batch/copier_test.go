package batch

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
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

// visibleFiles lists the files below the working directory, without the records of results.
func visibleFiles() string {
	var names []string
	filepath.WalkDir(".", func(name string, entry fs.DirEntry, _ error) error {
		if !entry.IsDir() && entry.Name()[0] != '.' {
			names = append(names, name)
		}
		return nil
	})
	return strings.Join(names, " ")
}

// recorded returns a line of a folder's record.
func recorded(batch, place string, files ...string) string {
	line, _ := json.Marshal(map[string]any{"batch": batch, "task": "old", "place": place, "files": files})
	return string(line) + "\n"
}

func TestAFolderDoesNotMixTwoRuns(t *testing.T) {
	numbered := []string{"r/000000/old", "", "r/000001/old", "", "r/202701/mine", "", "r/README", ""}
	listed := append([]string{"r/000001/mine", "", "r/.ecs-results",
		recorded(otherID, "000000", "000000/old") + `{"cut` + "\n" + recorded(otherID, "000001", "000001/old", "../mine"), "mine", ""}, numbered...)
	named := []string{"r/b/old", "", "r/README", "", "r/.ecs-results", recorded(otherID, "b", "b", "b/old")}
	for _, c := range []struct {
		files          []string
		command, after string // after is the files after --replace-results
	}{
		{numbered, "run --output /out:r i", "r/000000/page r/202701/mine r/README"},
		{numbered, "results --output /out:r --last", "r/000000/page r/202701/mine r/README"},
		{listed, "run --output /out:r i", "mine r/000000/page r/000001/mine r/202701/mine r/README"},
		{listed, "run --key new --output /out:r i", "mine r/000000/page r/000001/mine r/202701/mine r/README"},
		{listed, "retry --output /out:r --last", "mine r/000000/page r/000001/mine r/202701/mine r/README"},
		{named, "run --output /out:r/{} i", "r/README r/a/page"},
		{[]string{"r/a.md", "", "r/README", ""}, "run --output /out/page:r/{}.md i", "r/README r/a.md"},
	} {
		inDirectoryWith(t, c.files...)
		before, s, args := visibleFiles(), leavingAPage(t, exited(0, 0, "", "")), strings.Fields(c.command)
		_, stderr, status := s.run("a", args...)
		if mentions(t, stderr, "another run", "-results"); status == 0 || len(s.keys) > 0 || visibleFiles() != before {
			t.Errorf("%s: got status %d after %d submissions, and %s", c.command, status, len(s.keys), visibleFiles())
		}
		for range 2 { // the second round must not take the user's files for results
			_, stderr, status = s.run("a", slices.Insert(args, 1, "--replace-results")...)
			if got := visibleFiles(); got != c.after || status != 0 {
				t.Errorf("%s with the flag: got %s with status %d: %s", c.command, got, status, stderr)
			}
		}
	}
}

func TestAFolderTakesTheResultsThatBelongThere(t *testing.T) {
	for command, files := range map[string][]string{
		"run --output /out:r/{} i":                               {"r/README", "", "r/.ecs-results", ""},
		"run --output /out:{} i":                                 {"README", "", "src/b", ""},
		"run --output /out:r/{}/ i":                              {"r/README", ""},
		"run --input l.txt --output /out:{}.txt i":               {"l.txt", "a", "src/b.txt", ""},
		"run --dry-run --file r/{}/in:/in --output /out:r/{}/ i": {"r/a/in", ""},
		"run --dry-run --file r/{}:/in --output /out:r/{} i":     {"r/a", ""},
		"run --key k --output /out/page:r/{} i":                  {"r/a", ""},
		"retry --last --output /out/page:r/{}":                   {"r/arg0", ""},
		"run --replace-results --file .:/src --output /out:r i":  {"r/.ecs-results", recorded(otherID, "b", "b"), "r/b", ""},
		"run --output /out:r/{}.json i":                          {"r/a.txt", "", "r/.ecs-results", recorded(otherID, "a.txt", "a.txt")},
		"run --output /out:r i":                                  {"r/.ecs-results", recorded(otherID, "000000", "000000/deleted")},
		"run --keep-results --output /out:r/{} i":                {"r/b", "", "r/.ecs-results", recorded(otherID, "b", "b")},
		"run --key k --output /out:r i":                          {"r/000000/page", ""},
		"retry --last --output /out:r":                           {"r/000000/page", ""},
		"results --last --output /out:r":                         {"r/000000/mine", "", "r/000000/page", "", "r/.ecs-results", recorded(id, "000000", "000000/page")},
	} {
		inDirectoryWith(t, files...)
		s := leavingAPage(t, exited(0, 0, "", ""))
		s.amend = func(b *api.Batch) { b.IdempotencyKey = "k" }
		if _, stderr, status := s.run("a", strings.Fields(command)...); status != 0 || !exists(files[0]) {
			t.Errorf("%s: got %q with status %d, and %s", command, stderr, status, visibleFiles())
		}
	}
}

func TestResultsAreReplacedOnlyWhenTheBatchStarts(t *testing.T) {
	inDirectoryWith(t, "r/000000/old", "")
	s := leavingAPage(t, exited(0, 0, "", ""))
	s.refusal = &api.Problem{Status: http.StatusBadRequest, Code: api.CodeInvalidTask}
	for _, flag := range []string{"--dry-run", "--json"} {
		if s.run("a", "run", flag, "--replace-results", "--output", "/out:r", "i"); visibleFiles() != "r/000000/old" {
			t.Errorf("%s: got %q", flag, visibleFiles())
		}
	}
	if _, stderr, status := s.run("", "run", "--output", "/out:r", "i"); status == 0 || !strings.Contains(stderr, "another run") {
		t.Errorf("an empty input: got %q with status %d", stderr, status)
	}
}

func TestARunThatFillsTheFolderMeanwhileIsNoticed(t *testing.T) {
	inDirectoryWith(t)
	s := leavingAPage(t, exited(0, 0, "", ""))
	s.intercept(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodPost {
			os.WriteFile("r/b", nil, 0o644)
			os.WriteFile("r/.ecs-results", []byte(recorded(otherID, "b", "b")), 0o644)
		}
		return false
	})
	if _, stderr, status := s.run("a", "run", "--output", "/out:r/{}", "i"); status != 1 || !strings.Contains(stderr, "r/b is from another run") {
		t.Errorf("got %q with status %d", stderr, status)
	}
}

func TestARetryFailsWhileStaleFilesStay(t *testing.T) {
	inDirectoryWith(t, "d/000000/page", "old", "d/000000/error.log", "old")
	s := leavingAPage(t, exited(0, 0, "", ""))
	retry := s.batch()
	retry.RetryOf = otherID
	s.intercept(t, func(w http.ResponseWriter, r *http.Request) bool {
		return r.Method == http.MethodPost && json.NewEncoder(w).Encode(retry) == nil
	})
	_, stderr, _ := s.run("", "retry", "--last")
	mentions(t, stderr, "were not copied", "ecsctl batch results --output /out:DIRECTORY "+id)
	for _, command := range []string{"retry", "results"} {
		_, stderr, status := s.run("", command, "--last", "--output", "/out:d")
		if mentions(t, stderr, "d/000000/error.log is from another run", "--replace-results "+id); status != 1 || !exists("d/000000/error.log") {
			t.Errorf("%s: got status %d, and %s", command, status, visibleFiles())
		}
	}
	_, stderr, status := s.run("", "results", "--output", "/out:d", "--replace-results", id)
	if status != 0 || visibleFiles() != "d/000000/page" {
		t.Errorf("got %s with status %d: %s", visibleFiles(), status, stderr)
	}
}

func TestAFileThatIsCopiedAgainIsNotStale(t *testing.T) {
	for _, output := range []string{"/out:./d", "/out/page:{}.txt"} {
		inDirectoryWith(t)
		s := leavingAPage(t, exited(0, 0, "", ""))
		for range 2 {
			if _, stderr, status := s.run("", "results", "--last", "--output", output); status != 0 || strings.Contains(stderr, "another run") {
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
