package envfile

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// testEnv is the environment in which env files are read.
var testEnv = []string{"HOME=/home/me", "HERE=from here", "EMPTY="}

func testLookup(name string) (string, bool) {
	return (&reader{vars: testEnv, here: func(string) (string, bool) { return "", false }}).lookup(name)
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
		e := reader{here: testLookup}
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
		e := reader{here: testLookup, vars: slices.Clone(testEnv)}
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

func FuzzEnvFile(f *testing.F) {
	for _, text := range exportLines {
		f.Add(text + "\nPLAIN=1")
	}
	f.Fuzz(func(t *testing.T, text string) {
		e := reader{here: testLookup}
		e.parse(text)
		for _, v := range e.vars {
			if strings.IndexByte(v, '=') < 1 {
				t.Errorf("%q: got the variable %q", text, v)
			}
		}
	})
}
