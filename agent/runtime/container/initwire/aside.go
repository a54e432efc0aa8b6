package initwire

import (
	"io/fs"
	"strings"
)

// Tmp is the directory that contains GVisorWorkdir. gVisor does not start if anything else is at this path.
const Tmp = "/tmp"

// AccountFiles are the files in which Docker Engine and the OCI runtimes look up the user of PID 1.
var AccountFiles = []string{"/etc/passwd", "/etc/group"}

// IsPlainAccountFile reports whether one of AccountFiles is certain to permit a container's start. A named pipe blocks
// the start forever, a link may lead to a device, and a line of 64 KiB is an error.
func IsPlainAccountFile(mode fs.FileMode, size int64) bool { return mode.IsRegular() && size < 60<<10 }

// Aside returns the path at which one of AccountFiles, or Tmp, waits during the start of a resumed sandbox. The agent
// moves a file there if it could prevent the start. Init moves it back when it gets the start request.
func Aside(path string) string {
	slash := strings.LastIndexByte(path, '/') + 1
	return path[:slash] + ".ecs-aside-" + path[slash:]
}
