package hint

import (
	"slices"
	"strings"

	"ecs/internal/lazy"
	"ecs/proto/api"
)

var (
	// notFound matches what programs say about a file in a directory that does not exist.
	notFound = lazy.Regexp(`no such file or directory|non-?existent|enoent`)
	// aroundPath matches the characters that set a path off from the rest of a message.
	aroundPath = lazy.Regexp("[\\s'\"`‘’:,()]+")
)

// forOutputs returns a hint for a program that could not create one of its task's outputs, or write into
// it because it was missing.
func forOutputs(t *api.Task, text string) []Hint {
	if t.Spec.CreateOutputs || t.Outputs == nil || len(t.Outputs.Missing) == 0 {
		return nil
	}
	const flag, field = "--create-outputs", `"create_outputs":true`
	user := userOf(t)
	for line := range strings.Lines(text) {
		refused := user != "" && denied().MatchString(line)
		if !refused && !notFound().MatchString(line) {
			continue
		}
		line = " " + aroundPath().ReplaceAllString(line, " ") + " "
		for _, output := range t.Outputs.Missing {
			name := aroundPath().ReplaceAllString(strings.ToLower(output), " ")
			// mkdir -p names the first directory on the way that it could not create.
			leadsThere := func(word string) bool {
				return len(word) > 1 && strings.HasPrefix(name, strings.TrimSuffix(word, "/")+"/")
			}
			switch {
			case refused && (strings.Contains(line, " "+name+" ") || slices.ContainsFunc(strings.Fields(line), leadsThere)):
				return []Hint{{"the program ran as user " + user + ", who may not create the directory " + output, flag, field}}
			case strings.Contains(line, " "+name+"/"):
				return []Hint{{"the directory " + output + " did not exist", flag, field}}
			}
		}
	}
	return nil
}
