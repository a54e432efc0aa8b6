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
//
// The file is left out if the task puts something of its own there. isSent reports whether a path is in the task's tars,
// which the file would overwrite.
func setTimeZone(spec *task.Spec, secretEnv []string, zone string, isSent func(path string) bool) {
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
	path := zoneDirectory + name
	if usesPath(spec, path) || isSent(path) {
		return
	}
	content := crontab.ZoneFile(location)
	file := task.File{Path: path, Mode: 0o644, Content: content, Size: int64(len(content))}
	spec.Files = slices.Concat([]task.File{file}, spec.Files)
}

// usesPath reports whether a data set or a listed file of the task is at, above or below a path.
func usesPath(spec *task.Spec, path string) bool {
	overlaps := func(other string) bool {
		return strings.HasPrefix(path+"/", other+"/") || strings.HasPrefix(other, path+"/")
	}
	return slices.ContainsFunc(spec.Datasets, func(m task.DatasetMount) bool { return overlaps(m.Path) }) ||
		slices.ContainsFunc(spec.Files, func(f task.File) bool { return overlaps(f.Path) })
}
