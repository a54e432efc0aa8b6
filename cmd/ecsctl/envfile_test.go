package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// testEnv is the environment in which env files are read.
var testEnv = []string{"HOME=/home/me", "HERE=from here", "EMPTY="}

func testLookup(name string) (string, bool) {
	return (&envFiles{vars: testEnv, here: func(string) (string, bool) { return "", false }}).lookup(name)
}

func fileWith(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEmptyVariablesArePassed(t *testing.T) {
	s := newService(t)
	i := invoke(s, "A=", "B=", "C=", "D=")
	file := fileWith(t, "A\nUNSET\nexport B UNSET\nE=\n")
	if status := i.main([]string{"run", "-d", "--env-file", file, "-e", "C", "-e", "UNSET", "-e", "F=", "--secret-env", "D", "--secret-env", "UNSET", "busybox"}); status != 0 {
		t.Fatalf("got status %d: %s", status, i.err)
	}
	if got := s.submitted[0]; !slices.Equal(got.Env, []string{"A=", "B=", "E=", "C=", "F="}) || !slices.Equal(got.SecretEnv, []string{"D="}) {
		t.Errorf("got %q and %q, want every variable that is set", got.Env, got.SecretEnv)
	}
}

func TestLinesWithoutExportAreTakenAsDockerTakesThem(t *testing.T) {
	for text, want := range map[string][]string{
		`A="quoted" # $HOME \n `:        {`A="quoted" # $HOME \n `},
		"export=1\nexport\nexports=2\n": {"export=1", "exports=2"},
		"A=1\r\nexport B='2'\r\nC=3":    {"A=1", "B=2", "C=3"},
		"A=1\rB=2\r":                    {"A=1", "B=2"},
		"A=1\r2\n":                      {"A=1\r2"},
		"A='x'\nexport B=$A":            {"A='x'", "B='x'"},
	} {
		e := envFiles{here: testLookup}
		if faults := e.parse(text); faults != nil || !slices.Equal(e.vars, want) {
			t.Errorf("%q: got %q, %v, want %q", text, e.vars, faults, want)
		}
	}
}

var exportLines = []string{
	`export A=plain`, "  export\tA=1   B=2 # comment", `export A="two words" B='it''s' C=a\ b`, `export A= B="" C=''`,
	`export A='$HOME \n "x"'`, `export A="$HOME \n \"x\" \$ \\ 'y'"`, `export A=a#b B=#c`, `export A=x=y==;`, `export HERE EMPTY UNSET`,
	"export A=\"line 1\nline 2\"\nexport B='-----BEGIN\n# no comment\nEND-----'", "export A=a\\\nb \\\n B=\"c\\\nd\"",
	"export A=1\nexport A=2 B=$A\nexport C=${A}x$UNSET.$HERE", `export A=${UNSET:-x y} B=${EMPTY:-x} C=${EMPTY-x} D="${HERE:-x}"`,
	`export A=~/bin:~/sbin:x~ B="~" C=~`, `export A=5$ B="$" C=$/ D=*.go E=[a] F=zürich`,
}

// A real shell says what the lines mean.
func TestLinesWithExportMeanWhatTheyMeanInAShell(t *testing.T) {
	for _, text := range exportLines {
		e := envFiles{here: testLookup, vars: slices.Clone(testEnv)}
		if faults := e.parse(text); faults != nil {
			t.Errorf("%q: %v", text, faults)
			continue
		}
		shell := exec.Command("bash", "--norc", "--posix", "-c", text+"\n"+`printf '%s\0' "${A-none}" "${B-none}" "${C-none}" "${D-none}" "${E-none}" "${F-none}" "${UNSET-none}"`)
		shell.Env = testEnv
		want, err := shell.Output()
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		got := ""
		for _, name := range []string{"A", "B", "C", "D", "E", "F", "UNSET"} {
			value, set := e.lookup(name)
			if !set {
				value = "none"
			}
			got += value + "\x00"
		}
		if got != string(want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestWrongLinesAreNamedAndNotShown(t *testing.T) {
	for line, want := range map[string]string{
		"TOKEN = hunter2": "without spaces", "TOKEN: hunter2": "without spaces", "=hunter2": "no name", "set TOKEN=hunter2": "without spaces",
		"TOKEN=hunter2\x00": "NUL", "export TOKEN = hunter2": "no spaces around", "export MY-TOKEN=hunter2": "letters, digits",
		"export TOKEN='hunter2": "not closed", `export TOKEN="hunter2`: "not closed", "export TOKEN=$(echo hunter2)": "only a shell",
		"export TOKEN=\"`hunter2`\"": "only a shell", "export TOKEN=hunter2; ls": "only a shell", "export TOKEN=hunter2&x": "single quotes",
		"export TOKEN=hunter2$1": "only a shell", "export TOKEN=${A#hunter2}": "only a shell", "export TOKEN=$'hunter2'": "only a shell",
		"export TOKEN=~hunter2": "only a shell", "TOKEN=hunter2\xfc": "UTF-8",
	} {
		i := invoke(newService(t))
		status := i.main([]string{"run", "--env-file", fileWith(t, "export A='1\n2'\n"+line+"\n"), "busybox"})
		if said := i.err.String(); status != exitService || !strings.Contains(said, "line 3") || !strings.Contains(said, want) || strings.Contains(said, "hunter2") {
			t.Errorf("%q: got status %d, %q, want line 3, %q and no value", line, status, said, want)
		}
	}
}

func FuzzEnvFile(f *testing.F) {
	for _, text := range exportLines {
		f.Add(text + "\nPLAIN=1")
	}
	f.Fuzz(func(t *testing.T, text string) {
		e := envFiles{here: testLookup}
		e.parse(text)
		for _, v := range e.vars {
			if strings.IndexByte(v, '=') < 1 {
				t.Errorf("%q: got the variable %q", text, v)
			}
		}
	})
}
