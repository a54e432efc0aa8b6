// Package envfile reads the files of `ecsctl run --env-file`, in the syntax of Docker or of a shell.
package envfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/text/textfile"
)

// Read returns the variables in the files, each as NAME=value. A line with only a name takes its value from the given environment. Errors
// give the number of a line but never its text, which may be a secret.
func Read(paths []string, here cli.Vars) (vars []string, err error) {
	files := reader{here: here}
	for _, path := range paths {
		err = errors.Join(err, files.read(path))
	}
	return files.vars, err
}

// reader collects the variables of several files.
type reader struct {
	here cli.Vars // the environment of this process
	vars []string // NAME=value
}

// read adds the variables of a file.
func (e *reader) read(path string) error {
	file, err := os.ReadFile(path)
	if failed := new(fs.PathError); errors.As(err, &failed) {
		if strings.Contains(path, "=") { // the user may have passed a variable instead of a file
			path = cli.WithoutValue(path)
		}
		return fmt.Errorf("--env-file %s: %w", path, failed.Err)
	}
	if err == nil {
		file, err = textfile.Decode(file)
	}
	if err != nil {
		return fmt.Errorf("--env-file %s: %w", path, err)
	}
	var faults []error
	for _, fault := range e.parse(string(file)) {
		faults = append(faults, fmt.Errorf("--env-file %s, %w", path, fault))
	}
	return errors.Join(faults...)
}

// maxLineFaults is how many wrong lines of a file are named.
const maxLineFaults = 10

// parse reads variables as `docker run --env-file` does: one on each line, NAME=value or NAME
// alone to copy it from the environment. Empty lines and lines that begin with # are ignored, and
// quotes belong to the value. A line that begins with "export " is read as a shell reads it.
func (e *reader) parse(text string) (faults []error) {
	text = withUnixLines(text)
	for rest := text; rest != "" && len(faults) < maxLineFaults; {
		begins := len(text) - len(rest)
		var err error
		if rest, err = e.line(strings.TrimLeft(rest, " \t")); err != nil {
			faults = append(faults, fmt.Errorf("line %d: %w", 1+strings.Count(text[:begins], "\n"), err))
		}
	}
	return faults
}

// withUnixLines converts CRLF line endings to LF. In a text without any LF, it converts the CR line endings of old Macs.
func withUnixLines(text string) string {
	if !strings.Contains(text, "\n") {
		return strings.ReplaceAll(text, "\r", "\n")
	}
	return strings.ReplaceAll(text, "\r\n", "\n")
}

// line reads the line at the start of text, and returns what follows it.
func (e *reader) line(text string) (rest string, err error) {
	if strings.HasPrefix(text, "export ") || strings.HasPrefix(text, "export\t") {
		x := export{text: text[len("export"):], lookup: e.lookup}
		vars, err := x.read()
		if err != nil {
			return "", err // stop here, because it is unknown where the next line begins
		}
		e.vars = append(e.vars, vars...)
		return x.text, nil
	}
	line, rest, _ := strings.Cut(text, "\n")
	line = strings.TrimRight(line, "\r")
	name, _, _ := strings.Cut(line, "=")
	switch {
	case line == "" || line[0] == '#':
	case strings.Contains(line, "\x00"):
		return "", errors.New("it has a NUL byte: save the file as text in UTF-8")
	case name == "":
		err = errors.New("want NAME=value, but there is no name before the =")
	case strings.ContainsAny(name, " \t\u00a0"):
		err = errors.New("want NAME=value, without spaces in the name or before the =; a value with several lines needs the form export NAME='value'")
	default:
		e.vars = append(e.vars, WithValues([]string{line}, e.here)...)
	}
	return rest, err
}

// lookup finds a variable of the earlier lines, or else of the environment.
func (e *reader) lookup(name string) (string, bool) {
	for i := len(e.vars) - 1; i >= 0; i-- {
		if value, ok := strings.CutPrefix(e.vars[i], name+"="); ok {
			return value, true
		}
	}
	return e.here(name)
}

// WithValues turns each bare NAME into NAME=value, with the value from the given environment, even if that value is empty. It drops names
// that are not set.
func WithValues(vars []string, here cli.Vars) []string {
	var out []string
	for _, v := range vars {
		if !strings.Contains(v, "=") {
			value, set := here(v)
			if !set {
				continue
			}
			v += "=" + value
		}
		out = append(out, v)
	}
	return out
}
