package startup

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"ecs/internal/daemon/admin"
	"ecs/internal/gce"
	"ecs/proto/api"
	"ecs/test/fake/gce/machines/metadata"
)

// onInstance returns an instance whose metadata has these attributes. The Google
// APIs know the instances and objects.
func onInstance(t *testing.T, attributes map[string]string, instances []map[string]any, objects map[string]string) *instance {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("ecsctl dep join needs root")
	}
	guest := httptest.NewServer(metadata.New(metadata.Instance{Project: "p1", ProjectNumber: 1, ID: 7, Name: "ecs-control-1", Zone: "z1", Address: "10.0.0.1",
		Account: "ecs-control@p1.iam.gserviceaccount.com", Attributes: attributes}, nil))
	t.Cleanup(guest.Close)
	t.Setenv("GCE_METADATA_HOST", guest.Listener.Addr().String())
	mux := http.NewServeMux()
	mux.HandleFunc("GET /compute/v1/projects/p1/aggregated/instances", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]any{"items": map[string]any{"zones/z1": map[string]any{"instances": instances}}})
	})
	mux.HandleFunc("GET /storage/v1/b/secrets/o/{name}", func(w http.ResponseWriter, r *http.Request) {
		text, ok := objects[r.PathValue("name")]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
		}
		_, _ = io.WriteString(w, text)
	})
	google := httptest.NewServer(mux)
	t.Cleanup(google.Close)
	t.Setenv(gce.EndpointVariable, google.URL)
	in := &instance{etc: t.TempDir(), say: func(text string) { t.Log(text) }}
	if err := in.read(t.Context()); err != nil {
		t.Fatal(err)
	}
	return in
}

func labelled(name, address, authority string) map[string]any {
	return map[string]any{"name": name, "status": "RUNNING", "labels": map[string]string{gce.LabelCluster: "prod", gce.LabelRole: "control", gce.LabelAuthority: authority},
		"networkInterfaces": []any{map[string]string{"networkIP": address}}}
}

var controlAttributes = map[string]string{"ecs-cluster": "prod", "ecs-role": "control", "ecs-control-bucket": "secrets", "ecs-first-key": "k:h", "ecs-found": "true",
	"ecs-results-bucket": "results"}

// The settings that `ecsctl dep create` puts into the bucket come before those that every
// cluster has.
func TestAnInstanceWritesItsSettings(t *testing.T) {
	in := onInstance(t, controlAttributes, nil, map[string]string{commonFile: "key_rate: 77\nhealth_addr: \":8081\"\n"})
	read := func(name string) map[string]any {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(in.etc, name))
		if err != nil {
			t.Fatal(err)
		}
		settings := make(map[string]any)
		if err := yaml.Unmarshal(text, &settings); err != nil {
			t.Fatal(err)
		}
		return settings
	}
	for _, want := range []bool{true, false} {
		if changed, err := in.writeControl(t.Context()); err != nil || changed != want {
			t.Errorf("got changed %v, %v, want %v", changed, err, want)
		}
	}
	control := read("control.yaml")
	for name, want := range map[string]any{"name": "ecs-control-1", "advertise": "10.0.0.1", "http_addr": ":443", "health_addr": ":8081", "key_rate": 77, "bootstrap_expect": 0,
		"gce_project": "p1", "gce_control_account": "ecs-control@p1.iam.gserviceaccount.com", "gce_agent_account": "ecs-agent@p1.iam.gserviceaccount.com", "first_admin_key": "k:h",
		"object_store": "gs://results"} {
		if control[name] != want {
			t.Errorf("%s: got %v, want %v", name, control[name], want)
		}
	}
	if _, err := in.writeAgent(); err != nil {
		t.Fatal(err)
	}
	agent := read("agent.yaml")
	if join, _ := agent["join"].([]any); !slices.Equal(join, []any{"gce:prod"}) || agent["gossip_addr"] != ":7947" || agent["image_cache"] != "20GiB" || agent["gce_project"] != nil {
		t.Errorf("got %v", agent)
	}
	if agent["runtime"] != nil || agent["warm_count"] != nil || agent["artifact_registry"] != nil {
		t.Errorf("got %v, want the defaults for an instance without the attribute ecs-runtime", agent)
	}
	in = onInstance(t, map[string]string{"ecs-cluster": "prod", "ecs-role": "agent", "ecs-runtime": "docker", "ecs-artifact-registry": "gcr.io/a,gcr.io/b"}, nil, nil)
	if _, err := in.writeAgent(); err != nil {
		t.Fatal(err)
	}
	if agent := read("agent.yaml"); agent["runtime"] != "docker" {
		t.Errorf("got %v, want the runtime docker", agent)
	}
	if got, _ := read("agent.yaml")["artifact_registry"].([]any); !slices.Equal(got, []any{"gcr.io/a", "gcr.io/b"}) {
		t.Errorf("got the repositories %v", got)
	}
}

// Only one instance creates the cluster, and only if there is none.
func TestAnInstanceCreatesOneClusterAtMost(t *testing.T) {
	waiting := admin.About{Role: api.NodeControl, Awaits: new(admin.Awaited)}
	pin, other := gce.Authority([32]byte{1}), gce.Authority([32]byte{2})
	own, second := labelled("ecs-control-1", "10.0.0.1", pin), labelled("ecs-control-2", "10.0.0.2", pin)
	for what, c := range map[string]struct {
		founds    string
		instances []map[string]any
		about     admin.About
		want      bool
	}{
		"the first instance":                      {"true", []map[string]any{labelled("ecs-control-2", "10.0.0.2", "")}, waiting, true},
		"another instance":                        {"", nil, waiting, false},
		"the first one, which has lost its disk":  {"true", []map[string]any{own, second}, waiting, false},
		"the only one, which has lost its disk":   {"true", []map[string]any{own}, waiting, false},
		"the first one, which has a cluster":      {"true", nil, admin.About{Controls: 1, Member: true}, false},
		"the first one, after a join was started": {"true", nil, admin.About{Has: new(admin.Awaited)}, false},
	} {
		attributes := map[string]string{"ecs-cluster": "prod", "ecs-role": "control", "ecs-found": c.founds}
		in := onInstance(t, attributes, c.instances, nil)
		in.joining = !c.about.Member
		if got, err := in.creates(t.Context(), c.about); err != nil || got != c.want {
			t.Errorf("%s: got %v, %v, want %v", what, got, err, c.want)
		}
	}
	in := onInstance(t, controlAttributes, []map[string]any{own, second}, nil)
	if got, urls, err := in.authority(t.Context()); err != nil || got != [32]byte{1} || !slices.Equal(urls, []string{"https://10.0.0.1:443", "https://10.0.0.2:443"}) {
		t.Errorf("got %x, %v, %v", got, urls, err)
	}
	in = onInstance(t, controlAttributes, []map[string]any{own, labelled("ecs-control-2", "10.0.0.2", other)}, nil)
	if _, _, err := in.authority(t.Context()); err == nil || !strings.Contains(err.Error(), "two clusters") {
		t.Errorf("got %v for instances of two clusters", err)
	}
}

func TestTheImageCacheGrowsWithTheDisk(t *testing.T) {
	in := onInstance(t, map[string]string{"ecs-cluster": "prod", "ecs-role": "agent", "ecs-disk-gb": "500"}, nil, nil)
	if _, err := in.writeAgent(); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(filepath.Join(in.etc, "agent.yaml")); err != nil || !strings.Contains(string(text), "image_cache: 200GiB") {
		t.Errorf("got %s, %v, want a cache of 200GiB", text, err)
	}
	in.diskGB = "large"
	if _, err := in.writeAgent(); err == nil || !strings.Contains(err.Error(), "ecs-disk-gb") {
		t.Errorf("got %v, want an error that names the attribute", err)
	}
}

func TestAnAgentIsLabelledWithTheDayOfItsFirstBoot(t *testing.T) {
	in := onInstance(t, controlAttributes, nil, nil)
	in.installed = t.TempDir()
	if err := os.Chtimes(in.installed, time.Time{}, time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)); err != nil {
		t.Fatal(err)
	}
	_, err := in.writeAgent()
	if text, _ := os.ReadFile(filepath.Join(in.etc, "agent.yaml")); err != nil || !strings.Contains(string(text), "gce.created=2026-05-04") {
		t.Errorf("got %s, %v", text, err)
	}
}
