//go:build full

package lint

import (
	"os"
	"testing"

	"golang.org/x/tools/go/packages"
)

// TestEcsctlIsValidForLaptops type-checks ecsctl and all that it imports for macOS and Windows. That
// finds code which exists only for Linux in a fraction of the time of a build. `make test-gce` is for macOS too.
func TestEcsctlIsValidForLaptops(t *testing.T) {
	for system, arch := range map[string]string{"darwin": "arm64", "windows": "amd64"} {
		config := &packages.Config{Mode: packages.LoadAllSyntax &^ packages.NeedTypesInfo,
			Env: append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system, "GOARCH="+arch)}
		programs := []string{"ecs/cmd/ecsctl"}
		if system == "darwin" {
			programs = append(programs, "ecs/test/system/gce/test-gce")
		}
		loaded, err := packages.Load(config, programs...)
		if err != nil || len(loaded) != len(programs) {
			t.Fatalf("%s: got %d packages, %v", system, len(loaded), err)
		}
		for p := range packages.Postorder(loaded) {
			for _, err := range p.Errors {
				t.Errorf("%s: %v", system, err)
			}
		}
	}
}
