package fields

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/run/runtest"
	"ecs/proto/api"
)

// A flag has to send the value of a sample. That tells it from a default, and from the value of another flag.
func TestEveryMemberHasAFlag(t *testing.T) {
	t.Chdir(t.TempDir())
	check(t, os.WriteFile("small-file", []byte("file"), 0o600))
	check(t, os.MkdirAll("tree/empty", 0o700))
	has := map[string]bool{}
	for _, line := range commandLines {
		sent := runtest.Request(t, commandVariables, strings.Fields(line))
		for _, l := range leavesOf[api.TaskRequest]() {
			got := member(t, sent, l)
			asSampled := slices.ContainsFunc(samples(), func(sample api.TaskRequest) bool {
				return reflect.DeepEqual(got, member(t, sample, l))
			})
			right := got != nil && (asSampled || slices.ContainsFunc(computed, l.within))
			has[l.json] = has[l.json] || right
		}
	}
	rule{list: "noFlag", exceptions: noFlag, lack: "is not sent by ecsctl: add a flag in cmd/ecsctl/run/flags.go, " +
		"and use it in commandLines with the value of a sample"}.enforce(t, has)
}

const optionsFile = "proto/python/ecs/_options.py"

// The Python client builds its requests from tables of options. This test reads them as text, so it needs no Python.
func TestEveryMemberHasAPythonOption(t *testing.T) {
	source, err := os.ReadFile("../../" + optionsFile)
	check(t, err)
	leaves := leavesOf[api.TaskRequest]()
	has := map[string]bool{}
	for _, l := range leaves {
		has[l.json] = false
	}
	for _, sent := range pythonMembers(t, string(source)) {
		known := false
		for _, l := range leaves {
			if l.within(sent) {
				has[l.json], known = true, true
			}
		}
		if !known {
			t.Errorf("the Python client sends %s, which a request lacks: correct TaskOptions or _PLACES in %s", sent, optionsFile)
		}
	}
	rule{list: "noOption", exceptions: noOption, lack: "is not sent by a Python option: add one to TaskOptions in " +
		optionsFile + ", and to _PLACES if the member is nested"}.enforce(t, has)
}

// pythonMembers returns the members of a request that the options of TaskOptions become.
func pythonMembers(t *testing.T, source string) (members []string) {
	options, places := typedDict(source, "TaskOptions"), pythonPlaces(t, source)
	if len(options) == 0 {
		t.Fatalf("%s has no class TaskOptions: correct test/fields/clients_test.go", optionsFile)
	}
	delete(options, "files") // The client packs them instead of passing the option on.
	for option, typ := range options {
		if place, nested := places[option]; nested {
			option = place
		}
		keys := typedDict(source, typ)
		if len(keys) == 0 {
			members = append(members, option)
		}
		for key := range keys {
			members = append(members, join(option, key))
		}
	}
	return members
}

var (
	docstring  = regexp.MustCompile(`(?s)""".*?"""`)
	annotation = regexp.MustCompile(`(?m)^    (\w+): (\w+)`)
	quoted     = regexp.MustCompile(`"(\w+)"`)
	// A line of _PLACES has one of these two forms.
	onePlace   = regexp.MustCompile(`^"(\w+)": \("(\w+)", "(\w+)"\),$`)
	manyPlaces = regexp.MustCompile(`^\*\*\{(?:name|f"\{name\}(\w+)"): \("(\w+)", name\) for name in \((.*)\)\},$`)
)

// typedDict returns the keys of a class, each with the first word of its type. It returns none if there is no such class.
func typedDict(source, class string) map[string]string {
	_, rest, _ := strings.Cut(docstring.ReplaceAllString(source, "docstring"), "\nclass "+class+"(TypedDict")
	body, _, _ := strings.Cut(rest, "\n\n\n")
	keys := map[string]string{}
	for _, m := range annotation.FindAllStringSubmatch(body, -1) {
		keys[m[1]] = m[2]
	}
	return keys
}

// pythonPlaces returns the nested member that each option in _PLACES becomes.
func pythonPlaces(t *testing.T, source string) map[string]string {
	_, rest, _ := strings.Cut(source, "\n_PLACES = {\n")
	body, _, _ := strings.Cut(rest, "\n}")
	places := map[string]string{}
	for line := range strings.SplitSeq(body, "\n") {
		line = strings.TrimSpace(line)
		if m := onePlace.FindStringSubmatch(line); m != nil {
			places[m[1]] = join(m[2], m[3])
		} else if m := manyPlaces.FindStringSubmatch(line); m != nil {
			for _, name := range quoted.FindAllStringSubmatch(m[3], -1) {
				places[name[1]+m[1]] = join(m[2], name[1])
			}
		} else if !strings.HasPrefix(line, "#") {
			t.Fatalf("teach test/fields/clients_test.go to read the line %q of _PLACES in %s", line, optionsFile)
		}
	}
	return places
}
