package images

import (
	"compress/gzip"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// faultyCluster has the routes for stored images, and the faults that a real cluster cannot be told to have.
type faultyCluster struct {
	*clitest.Service
	mu sync.Mutex

	refusal *api.Problem // the answer to all of these routes
	plain   bool         // the key may not list the nodes' images
	breaks  int          // how many uploads lose their connection
	prunes  int          // how often a layer vanishes before an image is stored
	shared  string       // a name that another push takes at once, so that the layers of its image go
	layers  []string
	uploads int
	config  v1.ConfigFile // of the last stored image
	logins  map[string]api.RegistryAuth
}

var (
	tooOld  = &api.Problem{Status: http.StatusNotFound, Code: api.CodeNotFound, Detail: "there is no such path"}
	noStore = &api.Problem{Status: http.StatusConflict, Code: api.CodeNoStore, Detail: "there is no object store"}
)

func newCluster(t *testing.T) *faultyCluster {
	c := &faultyCluster{Service: new(clitest.Service), logins: map[string]api.RegistryAuth{}}
	c.Server = httptest.NewServer(c)
	t.Cleanup(c.Close)
	return c
}

func (c *faultyCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	answer := c.answer(r)
	if p, ok := answer.(*api.Problem); ok {
		w.Header().Set("Content-Type", api.ProblemType)
		w.WriteHeader(p.Status)
	}
	json.NewEncoder(w).Encode(answer)
}

func (c *faultyCluster) answer(r *http.Request) any {
	switch {
	case r.URL.Path == "/v2/images" && c.plain:
		return &api.Problem{Status: http.StatusForbidden, Code: api.CodeForbidden}
	case r.URL.Path == "/v2/images":
		return api.ImageList{Images: []api.Image{{Image: "busybox:1", Nodes: 2}}}
	case c.refusal != nil:
		return c.refusal
	}
	switch route, rest, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v2/images/"), "/"); r.Method + " " + route {
	case "POST plan":
		var q api.PushRequest
		json.NewDecoder(r.Body).Decode(&q)
		return api.PushPlan{Platforms: []string{"linux/amd64"}, Missing: slices.DeleteFunc(q.Layers, func(l string) bool { return slices.Contains(c.layers, l) })}
	case "PUT layers":
		plain, err := gzip.NewReader(r.Body)
		if c.breaks--; c.breaks >= 0 || err != nil {
			panic(http.ErrAbortHandler)
		}
		if digest, _, _ := v1.SHA256(plain); digest.String() != rest {
			return &api.Problem{Status: http.StatusUnprocessableEntity, Code: api.CodeInvalidImage}
		}
		c.layers, c.uploads = append(c.layers, rest), c.uploads+1
	case "PUT stored":
		if c.prunes--; c.prunes >= 0 {
			c.layers = c.layers[1:]
			return &api.Problem{Status: http.StatusConflict, Code: api.CodeLayersMissing, Detail: "a layer is missing"}
		}
		if len(c.layers) == 0 {
			return &api.Problem{Status: http.StatusConflict, Code: api.CodeLayersMissing, Detail: "all layers are missing"}
		}
		if json.NewDecoder(r.Body).Decode(&c.config); r.FormValue("name") == c.shared {
			c.layers = nil
		}
		return api.StoredImage{Name: r.FormValue("name")}
	case "GET stored":
		if r.FormValue("cursor") == "" {
			return api.StoredImageList{Images: []api.StoredImage{{Name: "ecs.internal/a:1"}}, Next: "b"}
		}
		return api.StoredImageList{Images: []api.StoredImage{{Name: "ecs.internal/b:1", Damaged: true}}, UnusedBytes: 5}
	case "PUT logins":
		var auth api.RegistryAuth
		json.NewDecoder(r.Body).Decode(&auth)
		c.logins[rest] = auth
	}
	return struct{}{}
}

// expect runs a command, and wants its status, and a text in its messages. It returns stdout.
func (c *faultyCluster) expect(t *testing.T, command, stdin string, status int, says string, env ...string) string {
	t.Helper()
	i := invoke(c.Service, env...)
	i.Stdin = strings.NewReader(stdin)
	if got := i.Run(strings.Fields(command)); got != status || !strings.Contains(i.Err.String(), says) || strings.Contains(i.Err.String(), "s3cret") {
		t.Errorf("%s: got status %d and %q, want %d and %q", command, got, i.Err, status, says)
	}
	return i.Out.String()
}
