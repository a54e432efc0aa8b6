package devcluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func wantInFile(t *testing.T, path, want string) {
	t.Helper()
	if text, err := os.ReadFile(path); !strings.Contains(string(text), want) {
		t.Errorf("%s lacks %q (%v):\n%s", path, want, err, text)
	}
}

func TestLaterNodesGetTheStoreOfTheFirstEnvironment(t *testing.T) {
	variables := map[string]string{"AWS_ENDPOINT_URL_S3": "http://127.0.0.1:1", "AWS_ACCESS_KEY_ID": "ID", "AWS_SECRET_ACCESS_KEY": "secret"}
	for name, value := range variables {
		t.Setenv(name, value)
	}
	o := options(t)
	o.Controls, o.Agents, o.ObjectStore = 1, NoAgents, "s3://bucket?region=r"
	dir := mustUp(t, o).Dir
	for name := range variables {
		t.Setenv(name, "")
	}
	if _, err := Add(t.Context(), AddOptions{Dir: dir, Controls: 1, Agents: 1, Binaries: o.Binaries}); err != nil {
		t.Fatal(err)
	}
	keys := filepath.Join(dir, storeKeysFile)
	wantInFile(t, filepath.Join(dir, "c2", configFile), "object_store: s3://bucket?endpoint=http://127.0.0.1:1&region=r\n")
	wantInFile(t, filepath.Join(dir, "a1", configFile), "object_store_credentials: "+keys)
	wantInFile(t, keys, "aws_secret_access_key = secret\n")
}

func TestARelativeDirectoryBecomesTheStore(t *testing.T) {
	o := options(t)
	t.Chdir(t.TempDir())
	o.Controls, o.Agents, o.ObjectStore = 1, NoAgents, "my results/new"
	at, err := ParseStore(mustUp(t, o).ObjectStore)
	if _, missing := os.Stat(at.Path); err != nil || missing != nil || !strings.HasSuffix(at.Path, "/my results/new") {
		t.Errorf("got %+v, %v, %v", at, err, missing)
	}
}
