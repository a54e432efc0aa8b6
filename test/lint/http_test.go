package lint

import (
	"bytes"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

const httpLayer = "ecs/control/api"

// sharedByResources are the packages of the HTTP layer that are not resources, so that any resource may import them.
var sharedByResources = []string{"route", "stream", "porttoken", "connection"}

// partOf returns the folder of the HTTP layer that a package is in, or "".
func partOf(path string) string {
	if rest, ok := strings.CutPrefix(path, httpLayer+"/"); ok {
		return strings.Split(rest, "/")[0]
	}
	return ""
}

// whyNot returns the rule of the HTTP layer that an import breaks, or "".
func whyNot(from, imported string) string {
	switch part := partOf(imported); {
	case below(imported, httpLayer) && !below(from, httpLayer) && from != "ecs/control":
		return "only package control may import the HTTP layer; move what both need to the package that produces it, or to proto/api"
	case part != "" && partOf(from) != "" && part != partOf(from) && !slices.Contains(sharedByResources, part):
		return "only control/api may import a resource; move what both need to control/api/route, or to control/codec if it converts JSON"
	case below(from, httpLayer) && (below(imported, "ecs/control/peer") || below(imported, "ecs/control/replica")):
		return "the HTTP layer reaches Raft only through route.Env"
	case from == "ecs/control/sandbox" && below(imported, "net/http"):
		return "the life of a sandbox knows nothing of HTTP; return an error that each protocol translates"
	case below(from, httpLayer) && imported == "ecs/control/sandbox/pause":
		return "the HTTP layer pauses sandboxes only through sandbox.Lifecycle"
	case from == httpLayer+"/dashboard" && (imported == "ecs/control/state" || imported == "ecs/internal/task"):
		return "a page may show only the answers of the API, which checks what its visitor may see"
	}
	return ""
}

func TestTheHTTPLayerIsOnTop(t *testing.T) {
	for path, p := range list(t) {
		for _, imported := range p.Imports {
			if why := whyNot(path, imported); why != "" && !isTestSupport(path) {
				t.Errorf("%s imports %s: %s", path, imported, why)
			}
		}
	}
}

func TestTheRulesOfTheHTTPLayerFindWrongImports(t *testing.T) {
	all := list(t)
	for from, imported := range map[string]string{
		"ecs/control/scheduler": httpLayer, "ecs/control/webhook": httpLayer + "/route", "ecs/ops/gce": httpLayer + "/connection",
		httpLayer + "/e2b": httpLayer + "/sandboxes", httpLayer + "/route": httpLayer + "/keys", httpLayer + "/docs": httpLayer + "/dashboard/session",
		httpLayer + "/tasks": "ecs/control/peer", httpLayer + "/dashboard": "ecs/control/state",
		"ecs/control/sandbox": "net/http", httpLayer + "/sandboxes": "ecs/control/sandbox/pause",
	} {
		if all[from].Dir == "" || below(imported, "ecs") && all[imported].Dir == "" || whyNot(from, imported) == "" {
			t.Errorf("%s may import %s, or one of them does not exist", from, imported)
		}
	}
}

func TestPackageAPIAndThoseOfE2BStaySmall(t *testing.T) {
	const most = 2000
	for name, p := range list(t) {
		if name != httpLayer && partOf(name) != "e2b" {
			continue
		}
		lines := 0
		for _, file := range p.GoFiles {
			content, err := os.ReadFile(path.Join(p.Dir, file))
			if err != nil {
				t.Fatal(err)
			}
			lines += bytes.Count(content, []byte("\n"))
		}
		if lines > most {
			t.Errorf("%s has %d lines, want at most %d: each resource and each of E2B's services has its own package", name, lines, most)
		}
	}
}
