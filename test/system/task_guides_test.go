//go:build full

package system

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/runbook"
)

// sharedClusterAs returns the shared cluster with a new key, so that names, lists and --last do not see the work of
// other tests.
func sharedClusterAs(t *testing.T, keyRequest string) *cluster {
	t.Helper()
	c := sharedCluster(t)
	status, _, body := c.Call(0, http.MethodPost, "/v2/keys", keyRequest)
	if status != http.StatusCreated {
		t.Fatalf("create a key: %d %s", status, body)
	}
	key := harness.DecodeJSON[api.Key](t, body)
	return &cluster{c.WithKey(key.ID, key.Secret)}
}

// pageReader follows a page of the manual on the shared cluster.
type pageReader struct {
	*runbook.Runner
	cluster   *cluster
	path, dir string
}

// newPageReader takes the path of a page below docs, and the request that creates the reader's key.
func newPageReader(t *testing.T, page, keyRequest string) *pageReader {
	t.Helper()
	r := &pageReader{cluster: sharedClusterAs(t, keyRequest), path: "../../docs/" + page, dir: t.TempDir()}
	r.Runner = runbook.NewRunner(t, runbook.Cluster, r.cluster.shell(r.dir), r.path)
	r.Names["busybox"] = harness.Busybox
	return r
}

func (r *pageReader) follow(sections ...string) {
	for _, section := range sections {
		r.Run(filepath.Base(r.path), section)
	}
}

func (r *pageReader) save(t *testing.T, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, name), []byte(content), 0o644); err != nil {
		t.Fatal(err)
	}
}

// check runs a script that is not on the page, and compares its output exactly.
func (r *pageReader) check(t *testing.T, script, want string) {
	t.Helper()
	if got, err := r.cluster.shell(r.dir)(t.Context(), "", script); err != nil || got != want {
		t.Errorf("%s\ngot %q, %v, want %q", script, got, err, want)
	}
}

func TestSecretsPage(t *testing.T) {
	t.Parallel()
	r := newPageReader(t, "tasks/secrets.md", `{"role":"run"}`)
	r.follow("Pass a token to a task", "Give each item of a batch its own secret")
	r.check(t, "ecsctl inspect sync >record && ! grep swordfish record", "")
}

func TestIdentityPage(t *testing.T) {
	t.Parallel()
	newPageReader(t, "tasks/identity.md", `{"role":"run"}`).follow("Reach a cloud without a key")
}

func TestTroubleshootingPage(t *testing.T) {
	t.Parallel()
	r := newPageReader(t, "tasks/troubleshooting.md", `{"role":"run","team":"troubled","max_running":1}`)
	r.follow("My task stays queued", "Permission denied, even as root")
}

func TestScriptsPage(t *testing.T) {
	t.Parallel()
	r := newPageReader(t, "clients/cli.md", `{"role":"run"}`)
	r.follow("ecsctl in scripts", "Wait for a group of tasks", "Lists and formats")
}

func TestRecipesPage(t *testing.T) {
	t.Parallel()
	r := newPageReader(t, "tasks/recipes.md", `{"role":"run"}`)
	r.save(t, "test.sh", "touch /reports/junit.xml && echo all tests passed")
	r.follow("Run a step of CI")

	t.Cleanup(func() { removeImage(t, "ecs.internal/model") })
	r.Names["seq 500"] = "seq 2"
	r.save(t, "model", "weights")
	r.save(t, "predict.sh", `echo "$1 $(cat /model)"`)
	r.follow("Give 500 tasks a 20 GB model")
	r.check(t, "cat predictions.txt; ecsctl images rm model >/dev/null 2>&1", "1 weights\n2 weights\n")
}

func TestOtherCloudsPage(t *testing.T) {
	t.Parallel()
	r := newPageReader(t, "operate/other-clouds.md", `{"role":"admin"}`)
	control := r.cluster.Nodes[slices.IndexFunc(r.cluster.Nodes, func(n harness.Node) bool { return n.Role == "control" })]
	r.Names["localhost:8080"] = strings.TrimPrefix(control.Health, "http://")
	r.follow("Add agents", "Add a load balancer")
}
