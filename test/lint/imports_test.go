// Package lint checks rules for the source code that the compiler does not check. For example, it checks which package
// may import which, and that the packages that make decisions use no clock, network or randomness.
package lint

import (
	"bytes"
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// pkg is the output of `go list` for a package.
type pkg struct {
	ImportPath   string
	Name         string
	Dir          string
	GoFiles      []string
	Imports      []string
	Deps         []string
	TestImports  []string
	XTestImports []string
}

var listing = sync.OnceValues(exec.Command("go", "list", "-json=ImportPath,Name,Dir,GoFiles,Imports,Deps", "ecs/...").Output)

func list(t *testing.T) map[string]pkg {
	t.Helper()
	out, err := listing()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		t.Fatalf("go list: %v\n%s", err, failed.Stderr)
	} else if err != nil {
		t.Fatal(err)
	}
	all := make(map[string]pkg)
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		var p pkg
		if err := dec.Decode(&p); err == io.EOF {
			break
		} else if err != nil {
			t.Fatalf("read go list: %v", err)
		}
		all[p.ImportPath] = p
	}
	if len(all) < 20 {
		t.Fatalf("go list found %d packages, want all of them", len(all))
	}
	return all
}

// below reports whether the import path is top itself or a subpackage of top.
func below(path, top string) bool { return path == top || strings.HasPrefix(path, top+"/") }

// isTestSupport reports whether a package exists only for tests. That is true for all packages under test/. Elsewhere,
// such a package is called fake, or its name ends in "test".
func isTestSupport(path string) bool {
	name := filepath.Base(path)
	return below(path, "ecs/test") || name == "fake" || strings.HasSuffix(name, "test") && name != "loadtest"
}

func TestProductCodeImportsNoTestSupport(t *testing.T) {
	for path, p := range list(t) {
		for _, imported := range p.Imports {
			if !isTestSupport(path) && (below(imported, "ecs") && isTestSupport(imported) || below(imported, "testing")) {
				t.Errorf("%s imports %s, which is only for tests", path, imported)
			}
		}
	}
}

func TestImportsPointInward(t *testing.T) {
	all := list(t)
	never := func(from string, to ...string) {
		t.Helper()
		p, ok := all[from]
		if !ok {
			t.Errorf("there is no package %s: the rule is outdated", from)
		}
		for _, dep := range p.Deps {
			for _, bad := range to {
				// A package may depend on its own subpackages, even if it lies inside the forbidden tree of packages.
				if below(dep, bad) && !(below(from, bad) && below(dep, from)) {
					t.Errorf("%s depends on %s", from, dep)
				}
			}
		}
	}
	for path := range all {
		switch {
		case isTestSupport(path):
		case below(path, "ecs/internal"):
			never(path, "ecs/agent", "ecs/control", "ecs/cmd", "ecs/ops")
		case below(path, "ecs/control"):
			never(path, "ecs/agent", "ecs/cmd", "ecs/ops")
		case below(path, "ecs/agent"):
			never(path, "ecs/control", "ecs/cmd", "ecs/ops")
		case below(path, "ecs/ops"):
			never(path, "ecs/cmd", "github.com/spf13/cobra")
		}
	}
	for path, p := range all {
		for _, dep := range p.Deps {
			if below(path, "ecs/agent/runtime") && below(dep, "ecs/agent") && !below(dep, "ecs/agent/runtime") {
				t.Errorf("%s depends on %s, which stands above it", path, dep)
			}
		}
	}
	never("ecs/agent/disk", "ecs/agent/health", "ecs/agent/images", "ecs/agent/files", "ecs/agent/save")
	never("ecs/agent/images", "ecs/agent/health")
	never("ecs/agent/runtime/container", "ecs/agent/runtime/docker", "ecs/agent/runtime/direct", "github.com/docker/docker/client")
	never("ecs/agent/runtime/docker", "ecs/agent/runtime/direct")
	// These two programs must start quickly, so they avoid large libraries. ecs-init starts in every container, and
	// ecs-helper starts for every request that reads or writes a container's files.
	for _, small := range []string{"ecs/cmd/ecs-init", "ecs/cmd/ecs-helper"} {
		never(small, "regexp", "golang.org/x/text")
	}
	// ecs-fence is the last resort for killing containers whose lease has ended, and must work when everything else has
	// failed. It avoids large dependencies, so that it has little code that can fail.
	never("ecs/cmd/ecs-fence", "google.golang.org", "github.com/prometheus", "github.com/armon", "ecs/proto/ecs")
	siblings := []string{"ecs/control/dispatch", "ecs/control/place", "ecs/control/replica"}
	for _, from := range siblings {
		for _, to := range siblings {
			if from != to {
				never(from, to)
			}
		}
	}
	// The following packages must reach the replicated state through interfaces, without importing its implementation.
	for _, from := range []string{"ecs/control/auth", "ecs/control/cluster/ca"} {
		never(from, "ecs/control/peer", "ecs/control/replica")
	}
	never("ecs/control/peer", "ecs/control/dispatch", "ecs/control/place")
	network := []string{"net/http", "google.golang.org/grpc", "log/slog", "github.com/hashicorp/raft"}
	never("ecs/control/state", network...)
	never("ecs/control/place", network...)
	never("ecs/internal/task/wire", network...)

	for _, pure := range []string{"ecs/internal/task", "ecs/internal/access", "ecs/proto/api"} {
		for _, dep := range all[pure].Deps {
			if strings.Contains(strings.Split(dep, "/")[0], ".") || (strings.HasPrefix(dep, "ecs/") && pure != "ecs/proto/api") {
				t.Errorf("%s depends on %s, want the standard library only", pure, dep)
			}
		}
	}
}

func TestEachLibraryHasOneImporter(t *testing.T) {
	only := map[string][]string{
		// The load benchmark imports Raft so that it can compare the speed of the bare library with that of ECS.
		"github.com/hashicorp/raft":           {"ecs/control/replica", "ecs/control/replica/storage", "ecs/test/bench/load"},
		"github.com/hashicorp/raft-wal":       {"ecs/control/replica/storage", "ecs/test/bench/load"},
		"github.com/hashicorp/raft-autopilot": {"ecs/control/replica"},
		"github.com/hashicorp/memberlist":     {"ecs/internal/gossip", "ecs/internal/gossip/gossiptest"},
		// Only the packages below may import the Docker client. Some of the reasons are not obvious:
		//   - egress creates the Docker network for tasks.
		//   - direct passes the client on to the packages docker and egress.
		//   - devcluster removes what a cluster has created in Docker.
		//   - test/images builds images.
		"github.com/docker/docker/client": {"ecs/cmd/ecsctl/images/loopback", "ecs/agent/runtime/docker", "ecs/agent/runtime/egress", "ecs/agent/runtime/direct",
			"ecs/cmd/ecs-agent", "ecs/ops/devcluster", "ecs/ops/check/doctor", "ecs/test/"},
	}
	for path, p := range list(t) {
		for _, imported := range p.Imports {
			if allowed, limited := only[imported]; limited && !slices.ContainsFunc(allowed, func(a string) bool {
				return path == a || strings.HasSuffix(a, "/") && strings.HasPrefix(path, a)
			}) {
				t.Errorf("%s imports %s, only %v may", path, imported, allowed)
			}
		}
	}
}

// TestPureCoreReadsNoClock checks that the packages that make decisions use no clock, network, randomness or goroutine.
// Their results must depend only on their arguments, so that all replicas agree.
func TestPureCoreReadsNoClock(t *testing.T) {
	all := list(t)
	forbiddenImport := []string{"net", "os", "log", "log/slog", "math/rand", "math/rand/v2", "crypto/rand", "sync/atomic"}
	forbiddenCall := map[string][]string{"time": {"Now", "Since", "Until", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick", "Sleep"}}
	for _, path := range []string{
		"ecs/internal/task", "ecs/internal/access", "ecs/internal/task/wire", "ecs/control/state",
		"ecs/control/state/tree", "ecs/control/place", "ecs/control/place/failedstart", "ecs/control/state/restrict",
	} {
		for _, name := range all[path].GoFiles {
			file := filepath.Join(all[path].Dir, name)
			tree, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			for _, im := range tree.Imports {
				imported := strings.Trim(im.Path.Value, `"`)
				// Package state may import sync/atomic, because it publishes each new snapshot through an atomic
				// pointer.
				if path == "ecs/control/state" && imported == "sync/atomic" {
					continue
				}
				if slices.Contains(forbiddenImport, imported) {
					t.Errorf("%s imports %s", file, imported)
				}
			}
			ast.Inspect(tree, func(n ast.Node) bool {
				switch n := n.(type) {
				case *ast.GoStmt:
					t.Errorf("%s starts a goroutine", file)
				case *ast.SelectorExpr:
					if x, ok := n.X.(*ast.Ident); ok && slices.Contains(forbiddenCall[x.Name], n.Sel.Name) {
						t.Errorf("%s calls %s.%s", file, x.Name, n.Sel.Name)
					}
				}
				return true
			})
		}
	}
}

func TestNoPackageIsADrawer(t *testing.T) {
	for path, p := range list(t) {
		if slices.Contains([]string{"util", "utils", "common", "helper", "helpers", "misc", "shared"}, p.Name) {
			t.Errorf("the name of package %s does not describe its content", path)
		}
	}
}

func TestControlHasFewFolders(t *testing.T) {
	const most = 21
	folders := make(map[string]bool)
	for path := range list(t) {
		if rest, ok := strings.CutPrefix(path, "ecs/control/"); ok {
			folders[strings.Split(rest, "/")[0]] = true
		}
	}
	if len(folders) > most {
		t.Errorf("control/ has %d folders, want at most %d: put a new package into the group where it belongs", len(folders), most)
	}
}
