package life

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// Only the long tests build packages, so this one notices when the shipped ones change.
func TestEveryFileOfThePackagesHasASource(t *testing.T) {
	const root = "../../../.."
	_, err := nfpmModule(root)
	must(t, err)
	for _, name := range []string{"ecs-control", "ecs-agent", "ecsctl"} {
		text, err := describePackage(root, name, "cmd")
		must(t, err)
		if !strings.Contains(string(text), "src: cmd/"+name+"\n") {
			t.Errorf("the package %s lacks its program:\n%s", name, text)
		}
		for _, source := range regexp.MustCompile(`(?:src|install|remove): (\S+)`).FindAllSubmatch(text, -1) {
			if _, err := os.Stat(filepath.Join(root, string(source[1]))); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}
