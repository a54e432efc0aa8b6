//go:build full

package connect_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// fakeGCS builds and starts fake-gcs-server, and returns its URL.
func fakeGCS(t *testing.T) (endpoint string) {
	program := filepath.Join(t.TempDir(), "gcs")
	// Most of it is clients that the server never uses. The tag leaves out some, and the rest are compiled in the quickest way.
	build := exec.Command("go", "build", "-C", "../../../test/fake/store/gcs", "-race=false", "-buildvcs=false", "-ldflags=-s -w", "-o", program, "-tags=disable_grpc_modules")
	for _, client := range []string{"storage", "pubsub", "monitoring"} {
		build.Args = append(build.Args, "-gcflags=cloud.google.com/go/"+client+"/...=-N -l -dwarf=false")
	}
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build fake-gcs-server: %v\n%s", err, out)
	}
	server := exec.Command(program)
	server.Stderr = t.Output()
	in, err := server.StdinPipe()
	must(t, err)
	out, err := server.StdoutPipe()
	must(t, err)
	must(t, server.Start())
	t.Cleanup(func() {
		in.Close()
		must(t, server.Wait())
	})
	_, err = fmt.Fscanln(out, &endpoint)
	must(t, err)
	return endpoint
}

func TestGCSConforms(t *testing.T) {
	endpoint := fakeGCS(t)
	conformance(t, open(t, "gs://results/my%20prefix/ü?endpoint="+endpoint, ""))
	wantFailures(t, open(t, "gs://missing?endpoint="+endpoint, ""), "Create the bucket")
}
