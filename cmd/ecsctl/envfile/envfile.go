// Package envfile reads the files of `ecsctl run --env-file`, in the syntax of Docker or of a shell.
package envfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/text"
)

// Reader collects the variables of --env-file. Its errors name a line and never quote it:
// a line that can't be read may be a part of a secret.
type Reader struct {
	Here cli.Vars // the environment of this process
	Vars []string // NAME=value
}

// Read adds the variables of a file.
func (e *Reader) Read(path string) error {
	file, err := os.ReadFile(path)
	if failed := new(fs.PathError); errors.As(err, &failed) {
		if strings.Contains(path, "=") { // it may be the content of the file
			path = cli.WithoutValue(path)
		}
		return fmt.Errorf("--env-file %s: %w", path, failed.Err)
	}
	if err == nil {
		file, err = text.Decode(file)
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
// alone for that of the environment. Empty lines and those that begin with # are left out, and
// quotes belong to the value. A line that begins with "export " is read as a shell reads it.
func (e *Reader) parse(text string) (faults []error) {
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

// withUnixLines replaces the line ends of Windows, and those of old Macs in a file that has
// no others.
func withUnixLines(text string) string {
	if !strings.Contains(text, "\n") {
		return strings.ReplaceAll(text, "\r", "\n")
	}
	return strings.ReplaceAll(text, "\r\n", "\n")
}

// line reads the line at the start of text, and returns what follows it.
func (e *Reader) line(text string) (rest string, err error) {
	if strings.HasPrefix(text, "export ") || strings.HasPrefix(text, "export\t") {
		x := export{text: text[len("export"):], lookup: e.lookup}
		vars, err := x.read()
		if err != nil {
			return "", err // where the next line begins is unknown
		}
		e.Vars = append(e.Vars, vars...)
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
		e.Vars = append(e.Vars, FromHere([]string{line}, e.Here)...)
	}
	return rest, err
}

// lookup finds a variable of the earlier lines, or else of the environment.
func (e *Reader) lookup(name string) (string, bool) {
	for i := len(e.Vars) - 1; i >= 0; i-- {
		if value, ok := strings.CutPrefix(e.Vars[i], name+"="); ok {
			return value, true
		}
	}
	return e.Here(name)
}

// FromHere adds values from the environment to variables without one, also empty values. Those
// that are not set there are removed.
func FromHere(vars []string, here cli.Vars) []string {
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
