package gce

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/test/fake/gce/machines/metadata"
)

// world is an instance with its metadata server, and the APIs that it calls.
type world struct {
	metadata *metadata.Server
	api      *http.ServeMux
}

const account = "ecs-control@p1.iam.gserviceaccount.com"

func newWorld(t *testing.T) *world {
	t.Helper()
	w := &world{api: http.NewServeMux(), metadata: metadata.New(metadata.Instance{Project: "p1", ProjectNumber: 42, Name: "ecs-control-1", Zone: "europe-west4-a",
		Address: "10.0.0.7", Account: account, Attributes: map[string]string{"ecs-role": "control"}}, nil)}
	for variable, handler := range map[string]http.Handler{metadataHost: w.metadata, EndpointVariable: http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if metadata.AccountOf(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")) != account {
			http.Error(rw, "who is it?", http.StatusUnauthorized)
			return
		}
		w.api.ServeHTTP(rw, r)
	})} {
		s := httptest.NewServer(handler)
		t.Cleanup(s.Close)
		if variable == metadataHost {
			t.Setenv(variable, s.Listener.Addr().String())
		} else {
			t.Setenv(variable, s.URL)
		}
	}
	return w
}

func TestAnInstanceKnowsItself(t *testing.T) {
	newWorld(t)
	want := Self{Project: "p1", Zone: "europe-west4-a", Name: "ecs-control-1", Address: "10.0.0.7", Account: account}
	if self, err := ReadSelf(t.Context()); err != nil || self != want {
		t.Errorf("got %+v, %v", self, err)
	}
	if role, err := Attribute(t.Context(), "ecs-role"); err != nil || role != "control" {
		t.Errorf("got %q, %v", role, err)
	}
	if none, err := Attribute(t.Context(), "absent"); err != nil || none != "" {
		t.Errorf("got %q, %v for an attribute that does not exist", none, err)
	}
}

// nothing is sent by a client with it.
type nothing struct{ t *testing.T }

func (n nothing) RoundTrip(r *http.Request) (*http.Response, error) {
	n.t.Errorf("a request for %s would have been sent", r.URL)
	return nil, errors.New("this test sends nothing")
}

// Other machines are recognised without a request, so that nothing waits for a server that
// does not exist. The client is replaced first: a mistake must not reach a real server.
func TestOtherMachinesAreNoInstances(t *testing.T) {
	client, file := direct, productName
	defer func() { direct, productName = client, file }()
	direct = &http.Client{Transport: nothing{t}}
	t.Setenv(metadataHost, "")
	for _, machine := range []struct {
		name string
		want bool
	}{{"", false}, {"Standard PC (Q35 + ICH9, 2009)\n", false}, {"Google Compute Engine\n", true}} {
		productName = filepath.Join(t.TempDir(), "product_name") // does not exist
		if machine.name != "" {
			if err := os.WriteFile(productName, []byte(machine.name), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := OnInstance(); got != machine.want {
			t.Errorf("%q: got %v", machine.name, got)
		}
		if machine.want {
			continue
		}
		if _, err := Zone(t.Context()); !errors.Is(err, ErrNoInstance) {
			t.Errorf("%q: got %v", machine.name, err)
		}
		if Preempted(t.Context()) {
			t.Errorf("%q: it is said to be preempted", machine.name)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		Watch(ctx, "instance/preempted", func(string) { t.Error("got a value") })
		if ctx.Err() != nil {
			t.Errorf("%q: the watch did not end at once", machine.name)
		}
		cancel()
	}
}

func TestAChangeIsNoticedAtOnce(t *testing.T) {
	w := newWorld(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	values := make(chan string, 4)
	var watching sync.WaitGroup
	watching.Go(func() { Watch(ctx, "instance/preempted", func(v string) { values <- v }) })
	for _, want := range []string{"FALSE", "TRUE"} {
		select {
		case got := <-values:
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		case <-time.After(5 * time.Second):
			t.Fatalf("%s was not noticed", want)
		}
		w.metadata.Preempt()
	}
	cancel()
	watching.Wait()
}

func TestControlNodesAreFoundByTheirLabels(t *testing.T) {
	w := newWorld(t)
	pin := [32]byte{1, 2, 3}
	one := func(name, status, cluster, role, authority string) string {
		text, _ := json.Marshal(map[string]any{"name": name, "status": status, "zone": "https://compute/projects/p1/zones/z1",
			"labels": map[string]string{LabelCluster: cluster, LabelRole: role, LabelAuthority: authority}, "networkInterfaces": []any{map[string]string{"networkIP": "10.0.0." + name}}})
		return string(text)
	}
	w.api.HandleFunc("GET /compute/v1/projects/p1/aggregated/instances", func(rw http.ResponseWriter, r *http.Request) {
		if want := `(labels.ecs-cluster = "prod") (labels.ecs-role = "control")`; r.FormValue("filter") != want {
			t.Errorf("got the filter %s", r.FormValue("filter"))
		}
		page := `{"items":{"zones/z1":{"instances":[` + one("2", "RUNNING", "prod", "control", "") + `]},"zones/z2":{"warning":{"code":"NO_RESULTS_ON_PAGE"}}},"nextPageToken":"next"}`
		if r.FormValue("pageToken") == "next" {
			page = `{"items":{"zones/z3":{"instances":[` + strings.Join([]string{one("1", "RUNNING", "prod", "control", Authority(pin)), one("3", "TERMINATED", "prod", "control", "")}, ",") + `]}}}`
		}
		_, _ = rw.Write([]byte(page))
	})
	found, err := Controls(t.Context(), "prod")
	if err != nil || len(found) != 2 || found[0].Address != "10.0.0.1" || *found[0].Authority != pin || found[1].Zone != "z1" || found[1].Authority != nil {
		t.Errorf("got %+v, %v", found, err)
	}
}

func TestARefusalNamesThePermission(t *testing.T) {
	w := newWorld(t)
	w.api.HandleFunc("/compute/", func(rw http.ResponseWriter, _ *http.Request) {
		rw.WriteHeader(http.StatusForbidden)
		_, _ = rw.Write([]byte(`{"error":{"code":403,"message":"Required 'compute.instances.list' permission"}}`))
	})
	if _, err := Controls(t.Context(), "prod"); err == nil || !strings.Contains(err.Error(), "needs the permission compute.instances.list") {
		t.Errorf("got %v", err)
	}
}

// Someone else may change the labels at the same time.
func TestTheAuthorityIsAddedToTheLabels(t *testing.T) {
	w := newWorld(t)
	self, err := ReadSelf(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	labels, fingerprint, posts := map[string]string{"team": "x"}, "f1", 0
	const at = "/compute/v1/projects/p1/zones/europe-west4-a/instances/ecs-control-1"
	w.api.HandleFunc("GET "+at, func(rw http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(rw).Encode(map[string]any{"name": self.Name, "labels": labels, "labelFingerprint": fingerprint})
	})
	w.api.HandleFunc("POST "+at+"/setLabels", func(rw http.ResponseWriter, r *http.Request) {
		var ask struct {
			Labels           map[string]string
			LabelFingerprint string
		}
		if err := json.NewDecoder(r.Body).Decode(&ask); err != nil {
			t.Error(err)
		}
		if posts++; posts == 1 {
			labels["other"], fingerprint = "y", "f2"
		}
		if ask.LabelFingerprint != fingerprint {
			rw.WriteHeader(http.StatusPreconditionFailed)
			return
		}
		labels = ask.Labels
		_, _ = rw.Write([]byte(`{"status":"RUNNING"}`))
	})
	pin := [32]byte{9}
	if err := PublishAuthority(t.Context(), self, pin); err != nil {
		t.Fatal(err)
	}
	if labels["team"] != "x" || labels["other"] != "y" || ParseAuthority(labels[LabelAuthority]) == nil || posts != 2 {
		t.Errorf("got %v after %d requests", labels, posts)
	}
}

func TestObjectsAreReadFromABucket(t *testing.T) {
	w := newWorld(t)
	w.api.HandleFunc("GET /storage/v1/b/p1-ecs-control/o/{name}", func(rw http.ResponseWriter, r *http.Request) {
		if r.PathValue("name") != "files/tls.crt" || r.FormValue("alt") != "media" {
			rw.WriteHeader(http.StatusNotFound)
			return
		}
		_, _ = rw.Write([]byte("PEM"))
	})
	if text, err := Object(t.Context(), "p1-ecs-control", "files/tls.crt"); err != nil || string(text) != "PEM" {
		t.Errorf("got %q, %v", text, err)
	}
	if _, err := Object(t.Context(), "p1-ecs-control", "files/none"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

func FuzzParseAuthority(f *testing.F) {
	f.Add(Authority([32]byte{1, 255}))
	f.Add("a")
	f.Fuzz(func(t *testing.T, label string) {
		if pin := ParseAuthority(label); pin != nil && (Authority(*pin) != label || len(label) > 63) {
			t.Errorf("%q is accepted as %x", label, *pin)
		}
	})
}
