//go:build full

package machine_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// shippedName matches the name of a file that `make dist` makes, or a pattern for such names.
var shippedName = regexp.MustCompile(`(?:\becs[\w*.+~-]*|\*[\w*]*)\.(?:deb|tar\.gz|tar|zip|whl)\b|\bSHA\d+SUMS\b`)

// checkManual compares the files in a directory with those that the manual names. The directory has the
// Linux builds for arch, where the manual says amd64.
func checkManual(t *testing.T, dir, arch string) {
	t.Helper()
	named := map[string]bool{}
	// Other pages have patterns such as *.tar for the reader's own files.
	for _, page := range []string{
		"docs/start/install.md", "docs/start/first-cluster.md", "docs/clients/python.md", "docs/operate/other-clouds.md",
		"ops/runbooks/upgrade.md",
	} {
		content, err := os.ReadFile("../../../" + page)
		if err != nil {
			t.Fatal(err)
		}
		for _, pattern := range shippedName.FindAllString(string(content), -1) {
			if !strings.Contains(pattern, "windows") {
				pattern = strings.ReplaceAll(pattern, "amd64", arch)
			}
			found, err := filepath.Glob(filepath.Join(dir, pattern))
			if err != nil || len(found) == 0 {
				t.Errorf("%s names %s, which `make dist` does not make", page, pattern)
			}
			for _, file := range found {
				named[filepath.Base(file)] = true
			}
		}
	}
	for _, file := range strings.Fields(versionSource{t, dir}.sh("ls")) {
		if !named[file] && !named[strings.ReplaceAll(file, "arm64", "amd64")] {
			t.Errorf("`make dist` makes %s, which the manual does not name", file)
		}
	}
}

// addLaptops makes the archives for macOS and Windows in a directory. They have their real names but no
// program, because compiling for these systems takes minutes.
func addLaptops(t *testing.T, dir string) {
	t.Helper()
	bin := t.TempDir()
	writeScript(t, bin+"/go", `case $1 in
		build) until [ "$1" = -o ]; do shift; done; mkdir -p "$2" ;;
		env) echo "$PWD" ;;
		esac`)
	versionSource{t, "../../.."}.sh(`PATH=$1:$PATH VERSION=1.5.0 SOURCE_DATE_EPOCH=1800000000 ops/package/laptops "$2"`, bin, dir)
}
