// Package released checks compatibility with every release: data that it stored can
// be read completely, and everything that programs could use still exists.
// docs/internals/compatibility.md describes the guarantees.
//
//   - go test opens the stored data of every release, and checks that the release's routes, flags and exported Go
//     names still exist. The tests also refuse additions to a released log version.
//   - make test-all also checks E2B's routes and the Python client's names. It checks that the current version can start
//     from the data of a cluster that was killed with kill -9. That data comes from the oldest and the latest release.
//     It also upgrades and downgrades a cluster of the latest release, and upgrades an agent while a sandbox runs on it.
//   - make test-upgrade, as root, upgrades a cluster of every release.
package released

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"ecs/control/api/webhooks"
	"ecs/control/auth"
	"ecs/control/batch"
	"ecs/control/relay"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/backupfile"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/pki/seal"
	"ecs/ops/backup"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/fake/apitest"
)

// fewestTasks is how many tasks every tasks.json has at least. It makes sure that an empty list
// is not accepted.
const fewestTasks = 20

// The snapshot, the backup, the journals and the three logs were saved while the cluster's state did not change.
func TestRecordOpensWhole(t *testing.T) {
	each(t, func(t *testing.T, r release) {
		dir := r.unpack(t)
		t.Run("journals", func(t *testing.T) { r.checkJournals(t, dir) })
		t.Run("snapshot", func(t *testing.T) { r.checkSnapshot(t, r.read(t, "cluster.snapshot"), dir) })
		if r.has(backupFile) {
			t.Run("backup", func(t *testing.T) { r.checkBackup(t, dir) })
		}
		for _, name := range []string{"c1", "c2", "c3"} {
			t.Run("log of "+name, func(t *testing.T) {
				sn, _, err := replica.Replay(filepath.Join(dir, name, "data", "raft"), 0)
				if err != nil {
					t.Fatal(err)
				}
				r.checkRecord(t, sn, dir)
			})
		}
	})
}

func (r release) checkSnapshot(t *testing.T, file []byte, dir string) {
	t.Helper()
	record, term, err := state.OpenArchive(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	store := state.NewStore(state.Limits{})
	if err := store.Restore(record); err != nil {
		t.Fatal(err)
	}
	r.checkRecord(t, store.Snapshot(), dir)
	var again bytes.Buffer
	if err := store.Snapshot().Archive(&again, term); err != nil {
		t.Fatal(err)
	}
	// Until the cluster switches to a newer log version, control nodes of the released
	// version must be able to read what this version writes.
	if !bytes.Equal(again.Bytes(), file) {
		t.Errorf("written again the snapshot is different: got %d bytes, want the same %d", again.Len(), len(file))
	}
}

// The backup of the killed cluster, and its private key.
const backupFile, backupKey = "cluster.backup", "backup.key"

// checkBackup compares the content of the backup with the cluster's state and keys.
func (r release) checkBackup(t *testing.T, dir string) {
	t.Helper()
	files, err := backupfile.Read(bytes.NewReader(r.read(t, backupFile)), string(r.read(t, backupKey)))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := backup.Parse(files); err != nil {
		t.Errorf("the backup cannot be restored: %v", err)
	}
	r.checkSnapshot(t, backupfile.Get(files, backupfile.State), dir)
	for _, name := range []string{"ca.crt", "ca.key", "gossip.key", "seal.key"} {
		want, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil || !bytes.Equal(backupfile.Get(files, backupfile.Config+"/"+name), want) {
			t.Errorf("the backup does not have the cluster's %s: %v", name, err)
		}
	}
}

// checkRecord compares the restored state with the answers of the released version. dir
// contains the cluster's files.
func (r release) checkRecord(t *testing.T, sn *state.Snapshot, dir string) {
	t.Helper()
	if sn.LogVersion() != r.LogVersion {
		t.Errorf("got log version %d, want %d", sn.LogVersion(), r.LogVersion)
	}
	for _, fault := range lost("", readJSON[any](t, r, "record.json"), asJSON(t, map[string]any{
		"keys": slices.Collect(sn.Keys()), "tokens": slices.Collect(sn.Tokens()),
		"revoked": slices.AppendSeq([]*access.Revoked{}, sn.Revoked()), "nodes": slices.Collect(sn.Nodes()),
		"pools": sn.Pools(),
	})) {
		t.Error(fault)
	}
	want := readJSON[[]any](t, r, "tasks.json")
	if len(want) < fewestTasks {
		t.Fatalf("tasks.json has %d tasks, want at least %d", len(want), fewestTasks)
	}
	answers := make(map[string]any)
	if r.has(answersFile) {
		answers = readJSON[map[string]any](t, r, answersFile)
	}
	answers["/v2/tasks?limit=1000&owner=*"] = map[string]any{"tasks": want}
	get := serve(t, sn, dir, lastMoment(r.read(t, "tasks.json")))
	for path, want := range answers {
		for _, fault := range lost(path, want, get(path)) {
			t.Error(fault)
		}
	}
}

// answersFile has the release's answers about all that it stores besides tasks, by the path of the request.
const answersFile = "answers.json"

// answerOf returns what the release answered to a GET request.
func answerOf[T any](t *testing.T, r release, path string) (v T) {
	t.Helper()
	if err := json.Unmarshal(readJSON[map[string]json.RawMessage](t, r, answersFile)[path], &v); err != nil {
		t.Fatalf("%s in %s: %v", path, answersFile, err)
	}
	return v
}

// serve returns a function that answers GET requests from a restored state, for the key in the
// cluster's htpasswd file.
func serve(t *testing.T, sn *state.Snapshot, dir string, now time.Time) func(path string) any {
	t.Helper()
	keys, box := openKeys(t, dir)
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	noTries := func(context.Context, []string) map[string]*ecsv1.DeliveryTries { return nil }
	keeping := batch.Keeping{Store: openStore(t, sn, dir, box), Problem: func() error { return nil }, MaxFinished: func() int { return 1000 }}
	handler := apitest.NewHandler(apitest.Config{Now: func() time.Time { return now }, Reader: still{sn}, Auth: keys, Sealer: box,
		Outputs: relay.New(still{sn}, nil, keeping.Store, log),
		Batches: batch.New(stillLog{sn: sn}, nil, box, log, keeping), Services: apitest.Services{Webhooks: webhooks.Backend{Tries: noTries}, Log: log}})
	t.Cleanup(handler.Close)
	cluster := readCluster(t, dir)
	return func(path string) (answer any) {
		r := httptest.NewRequest(http.MethodGet, path, nil)
		r.SetBasicAuth(cluster.Key, cluster.Secret)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, r)
		if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != http.StatusOK {
			t.Fatalf("GET %s: %d %s %v", path, w.Code, w.Body, err)
		}
		return answer
	}
}

// openKeys returns the API keys in the htpasswd file of the cluster in dir, and what decrypts its secrets.
func openKeys(t *testing.T, dir string) (*auth.Keyring, *seal.Box) {
	t.Helper()
	file, err := auth.NewHtpasswd(filepath.Join(dir, "htpasswd"))
	must(t, "read htpasswd", err)
	key, err := clusterfiles.ReadKey(filepath.Join(dir, clusterfiles.SealKey))
	must(t, "read the seal key", err)
	box, err := seal.NewBox(key)
	must(t, "use the seal key", err)
	return auth.NewKeyring(file, access.Admin, nil), box
}

// still is a Reader of a state that does not change.
type still struct{ sn *state.Snapshot }

func (s still) Snapshot() *state.Snapshot           { return s.sn }
func (still) Sync(context.Context) error            { return nil }
func (still) CatchUp(context.Context, uint64) error { return nil }

// devRecord is the part of cluster.json that the tests use.
type devRecord struct {
	Cluster, Key, Secret string
	Nodes                []struct{ ID, Name, Role, HTTP string }
}

func readCluster(t *testing.T, dir string) (c devRecord) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "cluster.json"))
	if err == nil {
		err = json.Unmarshal(text, &c)
	}
	if err != nil || c.Key == "" {
		t.Fatalf("read cluster.json: %+v %v", c, err)
	}
	return c
}

// stillLog is a log that can only be read.
type stillLog struct {
	batch.Log
	sn *state.Snapshot
}

func (l stillLog) Snapshot() *state.Snapshot { return l.sn }
