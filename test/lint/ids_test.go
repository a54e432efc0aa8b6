package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// auditd ignores a rule for a program that does not exist, so a renamed program would no
// longer be watched.
func TestDetectionRulesNameInstalledPrograms(t *testing.T) {
	const top = "../../"
	packages, err := filepath.Glob(top + "ops/package/deb/*.yaml")
	if err != nil || len(packages) == 0 {
		t.Fatal("no packages found", err)
	}
	var installed strings.Builder
	for _, path := range packages {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		installed.Write(text)
	}
	text, err := os.ReadFile(top + "ops/monitoring/ids/ecs.rules")
	if err != nil {
		t.Fatal(err)
	}
	programs := regexp.MustCompile(`/usr/bin/ecs[a-z-]*`).FindAllString(string(text), -1)
	for _, p := range programs {
		if !strings.Contains(installed.String(), "dst: "+p+"}") {
			t.Errorf("ops/monitoring/ids/ecs.rules watches %s, which no package installs", p)
		}
	}
	if len(programs) == 0 {
		t.Error("ops/monitoring/ids/ecs.rules names no program of ECS")
	}
	if text, err = os.ReadFile(top + "ops/monitoring/ids/ecs-falco.yaml"); err == nil {
		err = yaml.Unmarshal(text, new([]map[string]any))
	}
	if err != nil {
		t.Error(err)
	}
}
