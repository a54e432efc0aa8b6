package batch

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"strings"
	"testing"

	"ecs/internal/resultcsv"
	"ecs/proto/api"
)

const ofResult = ",outcome,exit_code,stdout\n"

func TestEveryKindOfInputBecomesATable(t *testing.T) {
	t.Chdir(t.TempDir())
	os.WriteFile("more.tsv", []byte("note\tURL\tPW\nn\tb\thidden\n"), 0o600)
	w := newTeam(t)
	for _, c := range []struct{ input, command, want string }{
		{"sku,url\n007,a\n,\n-3,c\n", "--table - i {url}", "sku,url" + ofResult + "\"007\",a,exited,0,a\n-3,c,exited,0,c\n"},
		{"sku,url\n", "--table - i {url}", "sku,url" + ofResult},
		{"", "--table - i {url}", "input" + ofResult},
		{"", "i", "input" + ofResult},
		{"a\n\n=b\n", "i x{}", "input" + ofResult + "a,exited,0,xa\n\"'=b\",exited,0,\"x=b\"\n"},
		{"u,,n,n,stdout\na,1,2,3,4\nb\n", "--table - i {u}", "u,column_2,n,n_2,input_stdout" + ofResult + "a,1,2,3,4,exited,0,a\nb,,,,,exited,0,b\n"},
		{`{"u":"a","pw":"hidden"}{"x":"\u0001","PW":"hidden","U":"b"}`, "--table - --secret-env P={pw} i {u}", "u,x" + ofResult + "a,,exited,0,a\nb,\"\\x01\",exited,0,b\n"},
		{"pw,url,sku\nhidden,a,1\n", "--table - --table more.tsv --secret-env P={pw} i {url}", "url,sku,note" + ofResult + "a,1,,exited,0,a\nb,,n,exited,0,b\n"},
	} {
		w.prints(c.want, c.input, "batch run --csv "+c.command)
		w.ecsctl(0, c.input, "batch run --csv --detach --name later "+c.command)
		w.prints(c.want, "", "batch results --csv --api-key bob later")
	}
}

func TestChangedCellsAreCountedOrStayOnRequest(t *testing.T) {
	w := newTeam(t)
	stdout, stderr := w.ecsctl(0, "@nasa\n+49 30\n-3\n", "batch run --csv i")
	mentions(t, stdout+stderr, `"'@nasa"`, "in 4 of the cells", "--exact-cells")
	const exact = "\"@nasa\",exited,0,\"@nasa\"\n\"+49 30\",exited,0,\"+49 30\"\n-3,exited,0,-3\n"
	stderr = w.prints("input"+ofResult+exact, "", "batch results --csv --exact-cells --last")
	if strings.Contains(stderr, "warning") {
		t.Errorf("got %q", stderr)
	}
	w.ecsctl(2, "", "batch results --exact-cells --last")

	stdout, stderr = w.ecsctl(1, "reason\na\nb!\n", "batch run --csv --reasons --bom --table - i {reason}")
	mentions(t, stdout, "\ufeffinput_reason,outcome,exit_code,stdout,reason\na,exited,0,a,\n", `exited,1,,"see its`)
	mentions(t, stderr, "results --csv --reasons --bom 0")
}

func TestAMisspeltFieldFailsAndAnOptionalOneDoesNot(t *testing.T) {
	s := newService(t, 1, exited(0, 0, `{"price":1}`, ""))
	for fields, want := range map[string]int{"prise": 1, "price,error": 0} {
		_, stderr, status := s.run("", "results", "--last", "--csv", "--fields", fields)
		if status != want || strings.Contains(stderr, `did you mean "price"?`) != (want == 1) {
			t.Errorf("%s: got %q with status %d", fields, stderr, status)
		}
	}
}

func TestATableHasTheResultsOfRetries(t *testing.T) {
	w := newTeam(t)
	_, stderr := w.ecsctl(1, "sku,u\n1,a!\n2,b\n", "batch run --csv --table - i {u}")
	mentions(t, stderr, "ecsctl batch retry 0", "ecsctl batch results --csv 0")
	w.mended.Store(1)
	w.ecsctl(0, "", "batch retry --last")
	w.prints("sku,u"+ofResult+"1,\"a!\",exited,0,\"a!\"\n2,b,exited,0,b\n", "", "batch results --csv --last")
	w.prints("2,b,exited,0,b\n", "", "batch results --csv --skip 1 --last")
}

func TestAKeyDoesNotPrintTheRowsOfAnotherTable(t *testing.T) {
	const command = "batch run --key k --csv --table - i {u}"
	w := newTeam(t)
	w.ecsctl(0, "sku,u\n1,a\n", command)
	w.prints("sku,u"+ofResult+"1,a,exited,0,a\n", "sku,u\n\n1,a\n", command)
	_, stderr := w.ecsctl(1, "sku,u\n2,a\n", command)
	mentions(t, stderr, "use another key")
	_, stderr = w.ecsctl(1, "id,u\n1,a\n", command)
	mentions(t, stderr, "has not stored the columns")
}

func TestUnusedColumnsLeaveTheMachineOnlyOnRequest(t *testing.T) {
	const file = "private,u,pw\nsalary,a,hidden\n"
	for flag, want := range map[string]int{"-d": 0, "--csv": 1} {
		s := newService(t, 1)
		s.run(file, "run", "-d", flag, "--table", "-", "--secret-env", "P={pw}", "i", "{u}")
		if sent := fmt.Sprint(s.head, s.submitted); strings.Count(sent, "private") != want || strings.Count(sent, "salary") != want || strings.Count(sent, "hidden") != 1 {
			t.Errorf("%s: the cluster got %s", flag, sent)
		}
	}
	w := newTeam(t)
	w.ecsctl(0, file, "batch run --key k --table - i {u}")
	mentions(t, w.prints("u"+ofResult+"a,exited,0,a\n", "", "batch results --csv --last"), "only the columns that the command uses")
	w.prints("u"+ofResult, "", "batch results --csv --failed --last")
	_, stderr := w.ecsctl(1, file, "batch run --key k --csv -d --table - i {u}")
	mentions(t, stderr, "use another key")
	w.ecsctl(0, "private,u\n", "batch run --table - i {u}")
	w.prints("u"+ofResult, "", "batch results --csv --last")
	_, stderr = w.ecsctl(1, "u,page\na,"+strings.Repeat("x", api.MaxBodyV2), "batch run --csv --table - i {u}")
	mentions(t, stderr, "line 2", "remove large columns")
}

func TestARowThatLacksSomethingFailsTheCommand(t *testing.T) {
	for want, change := range map[string]func(*api.BatchResult){
		"is incomplete":        func(r *api.BatchResult) { r.Stdout.Bytes, r.Stdout.Kept = 99, 99 },
		"was truncated":        func(r *api.BatchResult) { r.Stdout.Bytes, r.Stdout.Truncated = 99, true },
		"that a cell can have": func(r *api.BatchResult) { r.Stdout.Bytes = resultcsv.MaxStdout + 1 },
		"has deleted":          func(r *api.BatchResult) { r.Stdout, r.Forgotten = nil, true },
	} {
		r := exited(0, 0, "12", "")
		change(&r)
		stdout, stderr, status := newService(t, 2, exited(1, 0, "b", ""), r).run("", "results", "--csv", id)
		if mentions(t, stderr, want); status != 1 || stdout != "input"+ofResult+"arg0,output_missing,0,\narg1,exited,0,b\n" {
			t.Errorf("%s: got status %d and %q", want, status, stdout)
		}
	}
}

func TestFieldsOfStdoutBecomeColumns(t *testing.T) {
	s := newService(t, 2, exited(0, 0, `{"price":-1.50,"outcome":[1, 2]}`, ""), exited(1, 0, "oops", ""))
	stdout, stderr, status := s.run("", "results", "--csv", "--fields", "price, outcome,typo", id)
	mentions(t, stdout, ",stdout,price,stdout_outcome,typo\n", `,-1.50,"[1,2]",`+"\n", "oops,,,\n")
	if mentions(t, stderr, "not one JSON object", "the field typo"); status != 1 {
		t.Errorf("got status %d", status)
	}
}

func TestAnOlderClusterGetsNoLinesAndNeverAPartOfATable(t *testing.T) {
	s := newService(t, 1)
	older := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		for _, pointer := range []string{"/columns", "/items/0/line"} {
			if bytes.Contains(body, []byte(`"`+path.Base(pointer)+`":`)) {
				w.WriteHeader(http.StatusBadRequest)
				json.NewEncoder(w).Encode(api.Problem{Code: api.CodeInvalidTask, Errors: []api.Fault{{Pointer: pointer, Detail: "is not a known member"}}})
				return
			}
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		s.ServeHTTP(w, r)
	}))
	defer older.Close()
	s.url = older.URL
	_, stderr, status := s.run("u\na", "run", "-d", "--csv", "--table", "-", "i", "{u}")
	if mentions(t, stderr, "too old for --csv"); status != 1 || s.submitted != nil {
		t.Errorf("with --csv: got status %d after %+v", status, s.submitted)
	}
	if _, stderr, status = s.run("u\na", "run", "-d", "--table", "-", "i", "{u}"); status != 0 || s.submitted[0].Cells["u"] != "a" {
		t.Errorf("got status %d after %+v: %s", status, s.submitted, stderr)
	}
}
