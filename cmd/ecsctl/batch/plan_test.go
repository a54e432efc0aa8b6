package batch

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
)

// inDirectoryWith makes a new working directory with files, which are given as names and contents in turn.
func inDirectoryWith(t *testing.T, files ...string) {
	t.Chdir(t.TempDir())
	for file := range slices.Chunk(files, 2) {
		os.MkdirAll(filepath.Dir(file[0]), 0o755)
		if err := os.WriteFile(file[0], []byte(file[1]), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// intercept lets a function answer requests before the service sees them.
func (s *service) intercept(t *testing.T, answer func(http.ResponseWriter, *http.Request) bool) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !answer(w, r) {
			s.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	s.url = server.URL
}

// dryRun runs a command for which no client could be made.
func dryRun(stdin string, args ...string) (stdout, stderr string, status int) {
	return new(service).run(stdin, append([]string{"run", "--dry-run", "--context", "missing"}, args...)...)
}

func TestDryRunPrintsWhatEachItemWouldRun(t *testing.T) {
	inDirectoryWith(t, "a.txt", "1", "b.txt", "2\n", "a.csv", "id,x\n1,\"a\nb's\"\n", "b.jsonl", `{"x":"","ID":2.0}`, "odd{}", "")
	for _, c := range [][3]string{
		{"--input a.txt --input - --input b.txt i echo", "a b\n", "echo 1\necho 'a b'\necho 2\n"},
		{"-0 i echo", "a\nb\x00\x00 \x00\x1b", "echo $'a\\nb'\necho ' '\necho $'\\x1b'\n"},
		{"--table a.csv --table b.jsonl -e N={id} -e SECRET=s i echo {x}", "", "N=1 echo $'a\\nb\\x27s'\nN=2.0 echo ''\n"},
		{"--file {}:/in --output /out:r/{} i wc /in", "a.txt", "wc /in # gets a.txt:/in, leaves r/a.txt\n"},
		{"--json --output /out:r --entrypoint wc i", "a", `{"index":0,"command":["wc","a"],"outputs":["r/000000/"]}` + "\n"},
		{"--as-is --file odd{}:/in --file a.txt:/{} -e X={} i echo", "a", "echo a\n"},
		{"--as-is --output /out:run-{1} i echo", "a", "echo a # leaves 'run-{1}/000000/'\n"},
		{`-e X={"a":{}} i echo`, "a", "echo a\n"},
		{"--placeholder a --file a.txt:/in i echo a", "b", "echo b\n"},
		{"--table - --file {id}:/in i echo {x}", "", ""},
	} {
		if stdout, stderr, status := dryRun(c[1], strings.Fields(c[0])...); stdout != c[2] || status != 0 {
			t.Errorf("%s: got %q with status %d, want %q: %s", c[0], stdout, status, c[2], stderr)
		}
	}
	if _, err := os.Stat("r"); err == nil {
		t.Error("a dry run has created the directory of --output")
	}
}

func TestARowSendsOnlyTheCellsThatAreNamed(t *testing.T) {
	s := newService(t, 1)
	_, stderr, _ := s.run("id;city;password\n07;New York;x\n", strings.Fields("run -d --table - -e A={id} -e B={id} -e B={{id}} i run {{x}} {city} -v")...)
	want := []api.BatchItem{{Args: []string{"New York", "-v"}, Env: []string{"A=07"}, Name: "New York 07", Line: 2, Cells: map[string]string{"id": "07", "city": "New York"}}}
	if task := s.head.Task; !reflect.DeepEqual(s.submitted, want) || !slices.Equal(task.Command, []string{"run", "{x}"}) || !slices.Equal(task.Env, []string{"B={id}"}) {
		t.Errorf("got %+v after %q and %q: %s", s.submitted, task.Command, task.Env, stderr)
	}
}

func TestAFaultInTheInputRunsNothing(t *testing.T) {
	inDirectoryWith(t, "t.csv", "id,kind,up,none\n1,x,../t.csv,\n2,x,,\n", "u.csv", "kind\ny\n", "data/1", "")
	for flags, want := range map[string]string{
		"i echo {knid}":                 "no column {knid}: the columns are {id}, {kind}",
		"i echo":                        "nothing uses the table",
		"-e A={idd} i":                  "--env A: there is no column",
		"-e {id} i":                     "NAME={column}",
		"--label A={id} i {kind}":       "--label is the same for all items",
		"--output /out/{id} i {kind}":   "the PATH of --output",
		"--output /out:r/{} i {id}":     "--output: there is no column {}",
		"--output /out:r/{kind} i {id}": "line 3 of t.csv: line 2 of t.csv has the same name",
		"--file {}:/in i":               "{} stands for a line",
		"--file data/{id}:/in i":        "--file for line 3 of t.csv: stat data/2",
		"--file data/{up}:/in i":        "is not inside data/",
		"--file data/{none}:/in i":      "is empty",
		"--table u.csv i {id} {kind}":   "u.csv: every table needs all columns",
		"--input u.csv i":               "can't be used with --input",
		"--separator ab i":              "one character",
	} {
		s := newService(t, 0)
		_, stderr, status := s.run("", strings.Fields("run --table t.csv "+flags)...)
		if mentions(t, stderr, want); status == 0 || len(s.keys) > 0 {
			t.Errorf("%s: status %d after %d submissions", flags, status, len(s.keys))
		}
	}
}

func TestNamesAreLeftOutForAClusterThatRefusesThem(t *testing.T) {
	s := newService(t, 1)
	s.intercept(t, func(w http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		if r.Body = io.NopCloser(bytes.NewReader(body)); !bytes.Contains(body, []byte(`"name"`)) {
			return false
		}
		w.Header().Set("Content-Type", api.ProblemType)
		w.WriteHeader(http.StatusBadRequest)
		json.NewEncoder(w).Encode(api.Problem{Status: http.StatusBadRequest, Code: api.CodeInvalidTask, Errors: []api.Fault{{Pointer: "/items/0/name"}}})
		return true
	})
	if _, stderr, status := s.run("a\n", "run", "-d", "i", "x={}"); status != 0 || !reflect.DeepEqual(s.submitted, []api.BatchItem{{Args: []string{"x=a"}}}) {
		t.Errorf("got %+v with status %d: %s", s.submitted, status, stderr)
	}
}

func TestTwoFilesForOneDestinationGetAWarning(t *testing.T) {
	inDirectoryWith(t, "a/x", "", "b/x", "")
	_, stderr, _ := dryRun("1", "--file", "a/x:/in/", "--file", "b/x:/in/", "i")
	mentions(t, stderr, "may replace these files: a/x")
}
