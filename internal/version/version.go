// Package version says which build of ECS this is.
package version

import (
	_ "embed"
	"fmt"
	"runtime/debug"
	"strings"
	"time"
)

// number is that of a release, such as 1.2.3. Between releases it is the next one's, followed by ~dev.
//
//go:embed number
var number string

// archived has the commit's time and hash in a source archive, and a placeholder in a clone.
//
//go:embed commit
var archived string

// linked is set by the linker: -X ecs/internal/version.linked=1.2.3.
var linked string

// String returns the version that was set for the build, or else one in the form that
// ops/package/version describes. It has no spaces and at most 64 characters, so that it
// fits into gossip metadata and headers.
func String() string {
	v := linked
	if v == "" {
		var recorded []debug.BuildSetting
		if info, ok := debug.ReadBuildInfo(); ok {
			recorded = info.Settings
		}
		v = sourceOf(archived, recorded).version(strings.TrimSpace(number))
	}
	return v[:min(len(v), 64)]
}

// source is the commit of a build. Its hash is empty if it is unknown.
type source struct {
	hash  string
	at    time.Time
	dirty bool
}

// sourceOf prefers an archive's commit to what the Go tool has recorded, because an archive
// may have been unpacked in the clone of another project.
func sourceOf(archived string, recorded []debug.BuildSetting) (s source) {
	var seconds int64
	if _, err := fmt.Sscan(archived, &seconds, &s.hash); err == nil {
		s.at = time.Unix(seconds, 0)
		return s
	}
	for _, r := range recorded {
		switch r.Key {
		case "vcs.revision":
			s.hash = r.Value
		case "vcs.time":
			s.at, _ = time.Parse(time.RFC3339, r.Value) // the Go tool writes this format
		case "vcs.modified":
			s.dirty = r.Value == "true"
		}
	}
	return s
}

func (s source) version(number string) string {
	released := !strings.HasSuffix(number, "~dev")
	if s.hash == "" || released && !s.dirty {
		return number
	}
	if released {
		number += "+"
	}
	v := fmt.Sprintf("%s%s+g%.8s", number, s.at.UTC().Format("20060102150405"), s.hash)
	if s.dirty {
		v += ".dirty"
	}
	return v
}
