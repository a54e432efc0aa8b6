//go:build full

package released

import (
	"bytes"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Programs that use the Python client must still find every class, member, option and parameter.
func TestPythonClientKeepsItsNames(t *testing.T) {
	now := strings.Split(string(python(t, nil, "python_names.py")), "\n")
	eachWith(t, "python.names", func(t *testing.T, r release) {
		before := strings.Split(string(r.read(t, "python.names")), "\n")
		existed := make(map[string]bool)
		for _, line := range before {
			name, fact, _ := strings.Cut(line, " ")
			existed[name] = true
			if !strings.HasPrefix(fact, "requires ") && !slices.Contains(now, line) {
				t.Errorf("this is no longer true: %s", line)
			}
		}
		for _, line := range now {
			if name, _, required := strings.Cut(line, " requires "); required && existed[name] && !slices.Contains(before, line) {
				t.Errorf("%s, which it did not in the release", line)
			}
		}
	})
}

// python runs a script that can import the client of this working tree, and returns its output.
func python(t *testing.T, input []byte, args ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "python3", args...)
	cmd.Env = append(os.Environ(), "PYTHONPATH=../../../proto/python", "PYTHONDONTWRITEBYTECODE=1")
	var said strings.Builder
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", args[0], err, &said)
	}
	return out
}
