//go:build full && long

package machine_test

import (
	"runtime"
	"strings"
	"testing"
)

// TestAWholeRelease releases a copy of this source with the real `make dist`, which compiles for five systems.
func TestAWholeRelease(t *testing.T) {
	c := newEmptyClone(t)
	versionSource{t, "../../.."}.sh(`git ls-files -z --cached --others --exclude-standard |
		tar --create --null --ignore-failed-read --files-from - | tar --extract --directory "$1"`, c.dir)
	c.commitRelease("9.8.7", "- Something is new.")
	c.mustRelease()

	downloads := c.download()
	checkManual(t, downloads, "amd64")
	for _, arch := range []string{"amd64", "arm64"} {
		checkPackages(t, downloads, arch)
	}
	const ecsctl = `tar -xzf "ecs_9.8.7_linux_$1.tar.gz"; ecs_9.8.7/bin/ecsctl --version`
	if got := (versionSource{t, downloads}).sh(ecsctl, runtime.GOARCH); !strings.Contains(got+" ", " 9.8.7 ") {
		t.Errorf("got %q, want the version 9.8.7", got)
	}
}
