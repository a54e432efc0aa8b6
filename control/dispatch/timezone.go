package dispatch

import (
	"slices"
	"strings"

	"ecs/internal/crontab"
	"ecs/internal/task"
)

// zoneDirectory is where C libraries, Go and Python look for the zone that TZ names.
const zoneDirectory = "/usr/share/zoneinfo/"

// setTimeZone makes a program run in a zone, unless its task sets TZ itself. Many images have no zone data, so the
// program also gets the file of whichever zone applies. Spelling out the rules in TZ would need no file, but only C
// libraries understand that form.
func setTimeZone(spec *task.Spec, secretEnv []string, zone string) {
	spec.Env = withVariables(spec.Env, &task.Secrets{Env: secretEnv}, []string{"TZ=" + zone})
	name := ""
	for _, variable := range slices.Concat(spec.Env, secretEnv) {
		if value, found := strings.CutPrefix(variable, "TZ="); found {
			name = strings.TrimPrefix(value, ":")
		}
	}
	location, err := crontab.Zone(name)
	if err != nil || location.String() != name {
		return // the task's own TZ names no zone
	}
	content := crontab.ZoneFile(location)
	file := task.File{Path: zoneDirectory + name, Mode: 0o644, Content: content, Size: int64(len(content))}
	spec.Files = slices.Concat([]task.File{file}, spec.Files)
}
