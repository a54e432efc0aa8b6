package batch

import (
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
)

const customers = "user,password\nann,hunter2\n"

func TestASecretCellIsSentOnlyAsASecret(t *testing.T) {
	s := newService(t, 1)
	literals := []string{`JSON={"a":{"user":1}}`, "DOUBLE={{password}}${password}{}", "OTHER=x{word}", "LAST=same"}
	args := strings.Fields("run -d --table - --secret-env LAST={password} --secret-env P={Password} --secret-env Q=<{password}>")
	for _, variable := range literals {
		args = append(args, "--secret-env", variable)
	}
	_, stderr, _ := s.run(customers, append(args, "i", "crawl", "--as={user}")...)
	want := []api.BatchItem{{Args: []string{"--as=ann"}, SecretEnv: []string{"P=hunter2", "Q=<hunter2>"}, Name: "ann", Line: 2, Cells: map[string]string{"user": "ann"}}}
	if !reflect.DeepEqual(s.submitted, want) || !slices.Equal(s.head.Task.SecretEnv, literals) || stderr != "" {
		t.Errorf("got %+v after %q: %s", s.submitted, s.head.Task.SecretEnv, stderr)
	}
}

func TestNoMessageOrPreviewShowsASecretCell(t *testing.T) {
	inDirectoryWith(t, "t.csv", customers, "bare.csv", "ann,hunter2\nbob,hunter2\n", "empty.csv", "user,password\nann,\n",
		"wide.csv", "user,password\nann,x,hunter2\n", "long.csv", "user,password\nann,"+strings.Repeat("hunter2", 20_000))
	for _, c := range []struct {
		flags, want string
		runs        bool
	}{
		{"--table t.csv --secret-env P={password} i echo {user}", "echo ann # gets the secret P\n", true},
		{"--table t.csv --secret-env P={password} --json i", `{"index":0,"command":[],"secret_env":["P"]}`, true},
		{"--table t.csv --secret-env P={user}:{password} i {user}", "P: {user} is not kept secret", true},
		{"--table t.csv --secret-env P={hunter2} i {user}", "P: its braces name no column", false},
		{"--table empty.csv --secret-env P={password} i", "{password} is empty in line 2 of empty.csv", true},
		{"--input empty.csv --secret-env P={} i", "with --table", false},
		{"--table t.csv --secret-env P={password} i {PASSWORD}", "P: {password} also stands in the command", false},
		{"--table t.csv --secret-env P={password} -e A={password} i", "also stands in", false},
		{"--table t.csv --secret-env P={password} --output /out:r/{password} i", "also stands in", false},
		{"--table t.csv --secret-env P={pasword} i {user}", "did you mean {password}?", false},
		{"--table t.csv --secret-env {password} i {user}", "NAME={column}", false},
		{"--input t.csv --secret-env P={password} i", "with --table", false},
		{"--table bare.csv --secret-env P={password} i {user}", "bare.csv: the table has none of the columns", false},
		{"--table t.csv --table bare.csv --secret-env P={password} i", "bare.csv: the table has none of the columns", false},
		{"--table wide.csv --secret-env P={password} i", "line 2 has more cells", false},
		{"--table long.csv --secret-env P={password} i", "line 2 of long.csv makes a variable of --secret-env longer", false},
	} {
		stdout, stderr, status := dryRun("", strings.Fields(c.flags)...)
		if all := stdout + stderr; !strings.Contains(all, c.want) || strings.Contains(all, "hunter2") || (status == 0) != c.runs {
			t.Errorf("%s: got status %d and %.300q, want %q", c.flags, status, all, c.want)
		}
	}
}

func TestAnOlderClusterRunsNoItemWithoutItsSecret(t *testing.T) {
	s := newService(t, 1)
	s.refusal = &api.Problem{Status: http.StatusBadRequest, Code: api.CodeInvalidTask,
		Errors: []api.Fault{{Pointer: "/items/0/secret_env", Detail: "is not a known member"}}}
	_, stderr, status := s.run(customers, strings.Fields("run --table - --secret-env P={password} i")...)
	if mentions(t, stderr, "--secret-env: the cluster is too old"); status == 0 {
		t.Error("got status 0")
	}
}

func TestAMisspelledSecretColumnIsNotStoredForCSV(t *testing.T) {
	for _, value := range []string{"Bearer {password}", "{password}", "{token:s}", "{u}:{tokn}"} {
		s := newService(t, 1)
		_, stderr, status := s.run("u,token\na,hidden\n", "run", "-d", "--csv", "--table", "-", "--secret-env", "T="+value, "i", "{u}")
		if status != 2 || s.submitted != nil || !strings.Contains(stderr, "--csv would store") {
			t.Errorf("%s: got status %d after %+v: %s", value, status, s.submitted, stderr)
		}
	}
}
