package programs_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// usingTest runs a program that it does not import, as the integration tests do.
const usingTest = `package using

import (
	"os/exec"
	"testing"

	"ecs/test/harness/programs"
)

func TestProgram(t *testing.T) {
	dir := t.TempDir()
	if err := programs.Install(t.Context(), dir, "ecs/cmd/hello"); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(dir + "/hello").CombinedOutput()
	t.Logf("the program in %s said %s (%v)", module, out, err)
}
`

// Without this property, make test would report old results for a program that has changed.
func TestAChangeInAProgramEndsTheCachedResult(t *testing.T) {
	module := t.TempDir()
	write := func(name, content string) {
		t.Helper()
		file := filepath.Join(module, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when, want string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-v", "./using")
		cmd.Dir = module
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%s, go test does not print %q (%v):\n%s", when, want, err, out)
		}
	}
	for _, name := range []string{"programs/programs.go", "lock/lock.go"} {
		source, err := os.ReadFile("../" + name)
		if err != nil {
			t.Fatal(err)
		}
		write("test/harness/"+name, string(source))
	}
	write("go.mod", "module ecs\n\ngo 1.26\n")
	// The constant keeps runs of this test that share Go's cache from replacing each other's results.
	write("using/using_test.go", usingTest+fmt.Sprintf("\nconst module = %q\n", module))
	write("cmd/hello/main.go", "package main\n\nimport \"ecs/word\"\n\nfunc main() { print(word.Word) }\n")
	write("word/word.go", "package word\n\nvar Word = \"first\"\n")

	expect("At first", "said first")
	expect("Without a change", "(cached)")
	write("word/word.go", "package word\n\nvar Word = \"changed\"\n")
	expect("After a change in a package that the program imports", "said changed")
	write("word/more.go", "package word\n\nfunc init() { Word = \"added\" }\n")
	expect("After a file was added to that package", "said added")
}
