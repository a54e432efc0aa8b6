package connect_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// patience is the limit for what a test expects to happen at once.
const patience = time.Minute

const awsFile = "[default]\naws_access_key_id = FILEKEY\naws_secret_access_key = hidden\n"

// TestMain keeps the tests away from the credentials and the metadata servers of this machine.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if family, _, _ := strings.Cut(name, "_"); family == "AWS" || family == "GOOGLE" || family == "ECS" {
			os.Unsetenv(name)
		}
	}
	nothing := httptest.NewServer(http.NotFoundHandler())
	defer nothing.Close()
	os.Setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", nothing.URL)
	os.Setenv("GCE_METADATA_HOST", nothing.Listener.Addr().String())
	os.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	m.Run()
}

// write returns the path of a new file.
func write(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "credentials")
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// serve returns the URL of a server that ends with the test.
func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}
