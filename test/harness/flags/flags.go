// Package flags checks that a program still accepts the commands and flags of every
// release, with the same values.
package flags

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ecs/test/compat/released/releases"
)

// released has a folder for each release, with a list for each program. The path is relative
// to the program's package.
const released = "../../test/compat/released/testdata"

var record = flag.String("record", "", "write the program's flags to this `DIRECTORY` instead of comparing them")

// samples are used to determine a flag's type: it accepts some of them.
var samples = []string{"true", "1", "-1", "1.5", "90s", "64MiB", "text", "a,b", "localhost:1", "/tmp/file", "info", "admin", "allow", "egress", "TLSv1.3"}

// Words with a special meaning in a list of samples.
const (
	alone = "(alone)" // the flag without a value
	every = "(any)"   // all samples
)

// Flag is one flag of a program, or one of its commands.
type Flag struct {
	Name  string             // with the commands before it: ecsctl tasks ls --limit
	Alone bool               // it can be used without a value
	Set   func(string) error // nil: it is a command
}

// Daemon returns the flags of a program without commands.
func Daemon(name string, set *flag.FlagSet) (all []Flag) {
	set.VisitAll(func(f *flag.Flag) {
		b, ok := f.Value.(interface{ IsBoolFlag() bool })
		all = append(all, Flag{Name: name + " --" + f.Name, Alone: ok && b.IsBoolFlag(), Set: f.Value.Set})
	})
	return all
}

// Check fails if the program lacks a flag of a release or refuses a value that
// was accepted.
func Check(t *testing.T, program string, all []Flag) {
	t.Helper()
	now := make(map[string][]string)
	for _, f := range all {
		now[f.Name] = f.takes()
	}
	if *record != "" {
		write(t, filepath.Join(*record, program+".flags"), now)
		return
	}
	releases.Each(t, func(t *testing.T, r releases.Release) {
		compare(t, filepath.Join(released, r.Commit, program+".flags"), now)
	})
}

// compare compares a release's list with the values that the flags take now.
func compare(t *testing.T, list string, now map[string][]string) {
	t.Helper()
	text, err := os.ReadFile(list)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		name, values, _ := strings.Cut(strings.TrimSpace(line), ": ")
		took, takes := strings.Fields(values), now[name]
		if values == every {
			took = samples
		}
		if _, there := now[name]; !there {
			t.Errorf("%s is gone", name)
			continue
		}
		for _, value := range took {
			if !slices.Contains(takes, value) {
				t.Errorf("%s no longer accepts %s", name, value)
			}
		}
		// The next argument was the flag's value. Now it would be a separate argument.
		if slices.Contains(takes, alone) && !slices.Contains(took, alone) {
			t.Errorf("%s had a value and accepts none now", name)
		}
	}
}

func (f Flag) takes() (values []string) {
	if f.Alone {
		values = append(values, alone)
	}
	for _, value := range samples {
		if f.Set != nil && f.Set(value) == nil {
			values = append(values, value)
		}
	}
	return values
}

func write(t *testing.T, file string, all map[string][]string) {
	t.Helper()
	var lines []string
	for name, values := range all {
		switch {
		case slices.Equal(values, samples):
			name += ": " + every
		case len(values) > 0:
			name += ": " + strings.Join(values, " ")
		}
		lines = append(lines, name)
	}
	slices.Sort(lines)
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}
