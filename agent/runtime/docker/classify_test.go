package docker

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

// refusal is an error of the engine as its client returns it.
func refusal(kind error, text string) error {
	return fmt.Errorf("Error response from daemon: %s%w", text, silent{kind})
}

// silent keeps the kind of an error and adds no text.
type silent struct{ kind error }

func (s silent) Error() string { return "" }
func (s silent) Unwrap() error { return s.kind }

// Messages of the engine (20.10.24 and later, runc 1.0 and 1.1) for failed starts.
func TestStartErrors(t *testing.T) {
	const oci = "failed to create shim task: OCI runtime create failed: runc create failed: unable to start container process: "
	for _, tt := range []struct {
		kind    error
		text    string
		want    string // the reason, or empty for the engine's own fault
		ulimits bool   // the task has its own
	}{
		{errdefs.ErrInvalidArgument, oci + "error during container init: mkdir /proc/self/fd/7: not a directory: unknown: Are you trying to mount a directory onto a file (or vice-versa)? Check if the specified host path exists and is the expected type", "mkdir /proc/self/fd/7: not a directory", false},
		{errdefs.ErrInvalidArgument, oci + `error during container init: error mounting "/x" to rootfs at "/.ecs": mount /x:/.ecs (via /proc/self/fd/6), flags: 0x5000: not a directory: unknown: Are you trying to mount a directory onto a file (or vice-versa)?`, "not a directory", false},

		{errdefs.ErrInvalidArgument, oci + `exec: "/.ecs/init": stat /.ecs/init: no such file or directory: unknown`, "", false},
		{errdefs.ErrInvalidArgument, oci + `exec: "/.ecs/init": permission denied: unknown`, "", false},
		{errdefs.ErrInternal, oci + "error during container init: error setting rlimits for ready process: error setting rlimit type 7: operation not permitted: unknown", "", false},
		{errdefs.ErrInternal, oci + "error during container init: error setting rlimits for ready process: error setting rlimit type 7: operation not permitted: unknown", "the ulimit nofile is higher than", true},
		{errdefs.ErrInvalidArgument, oci + "error during container init: error mounting \"proc\" to rootfs at \"/proc\": no such file or directory: unknown", "", false},
		{errdefs.ErrNotFound, "network ecs-1 not found", "", false},
		{errdefs.ErrInternal, "no space left on device", "", false},
	} {
		f, ok := errors.AsType[*runtime.Failure](startError(refusal(tt.kind, tt.text), tt.ulimits))
		switch {
		case tt.want == "" && ok:
			t.Errorf("%s: got %v, want the engine's fault", tt.text, f)
		case tt.want != "" && (!ok || f.Outcome != task.StartFailed || !strings.Contains(f.Reason, tt.want)):
			t.Errorf("%s: got %v, want start_failed because %q", tt.text, f, tt.want)
		}
	}
}

func TestCreateErrors(t *testing.T) {
	for _, tt := range []struct {
		kind error
		text string
		want task.Outcome // empty: the engine's fault
	}{
		{errdefs.ErrInvalidArgument, "invalid hostname", task.StartFailed},
		{errdefs.ErrNotFound, "No such image: sha256:00", task.ImageNotFound},
		{errdefs.ErrInternal, "mkdir /var/lib/docker/overlay2/x: no space left on device", ""},
		{errdefs.ErrConflict, "the container name is in use", ""},
		{errdefs.ErrNotFound, "network x not found", ""},
	} {
		f, _ := errors.AsType[*runtime.Failure](createError(refusal(tt.kind, tt.text)))
		var got task.Outcome
		if f != nil {
			got = f.Outcome
		}
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.text, got, tt.want)
		}
	}
}

// Messages of engines for failed pulls, from their streams and status lines.
func TestPullErrors(t *testing.T) {
	for _, tt := range []struct {
		text string
		want task.Outcome // empty: the engine's fault
	}{
		{"manifest for localhost:5000/x@sha256:00 not found: manifest unknown: manifest unknown", task.ImageNotFound},
		{"manifest unknown", task.ImageNotFound},
		{"name unknown: repository name not known to registry", task.ImageNotFound},
		{"pull access denied for x, repository does not exist or may require 'docker login': denied: requested " +
			"access to the resource is denied", task.ImageDenied},
		{"Get \"https://r/v2/\": unauthorized: incorrect username or password", task.ImageDenied},
		{"Head \"https://r/v2/x/manifests/1\": no basic auth credentials", task.ImageDenied},
		{"toomanyrequests: You have reached your pull rate limit.", task.ImageUnavailable},
		{"Get \"https://r/v2/\": dial tcp: lookup r on 10.0.0.1:53: no such host", task.ImageUnavailable},
		{"Get \"http://127.0.0.1:1/v2/\": dial tcp 127.0.0.1:1: connect: connection refused", task.ImageUnavailable},
		{"Get \"https://r/v2/\": net/http: request canceled while waiting for connection (Client.Timeout " +
			"exceeded while awaiting headers)", task.ImageUnavailable},
		{"Get \"https://r/v2/\": x509: certificate signed by unknown authority", task.ImageUnavailable},
		{"received unexpected HTTP status: 503 Service Unavailable", task.ImageUnavailable},
		{"unexpected EOF", task.ImageUnavailable},
		{"no matching manifest for linux/amd64 in the manifest list entries", task.ImageInvalid},
		{"image operating system \"windows\" cannot be used on this platform", task.ImageInvalid},
		{"filesystem layer verification failed for digest sha256:00", task.ImageInvalid},
		{"failed to register layer: Error processing tar file(exit status 1): archive/tar: invalid tar header",
			task.ImageInvalid},
		{"failed to register layer: Error processing tar file(exit status 1): write /x: no space left on device", ""},
		{"something nobody has seen yet", ""},
		{"error parsing HTTP 502 response body: invalid character '<' looking for beginning of value",
			task.ImageUnavailable},
		{"error pulling image configuration: download failed after attempts=1: unknown blob", task.ImageInvalid},
		// With the containerd image store.
		{"failed to resolve reference \"r/x@sha256:00\": r/x@sha256:00: not found", task.ImageNotFound},
		{"pull access denied for r/x, repository does not exist or may require 'docker login'", task.ImageDenied},
		{"error from registry: incorrect username or password", task.ImageDenied},
		{"unexpected status from HEAD request to https://r/v2/x/manifests/sha256:00: 403 Forbidden", task.ImageDenied},
		{"unexpected status from HEAD request to https://r/v2/x/manifests/sha256:00: 429 Too Many Requests",
			task.ImageUnavailable},
		{"unexpected status from HEAD request to https://r/v2/x/manifests/sha256:00: 502 Bad Gateway",
			task.ImageUnavailable},
		{"error from registry: You have reached your unauthenticated pull rate limit. " +
			"https://www.docker.com/increase-rate-limit", task.ImageUnavailable},
		{"toomanyrequests: slow down", task.ImageUnavailable},
		{"error from registry: something broke", task.ImageUnavailable},
		{"no matching manifest for linux/amd64 in the manifest list entries: no match for platform in " +
			"manifest: not found", task.ImageInvalid},
		{"failed commit on ref \"layer-sha256:00\": commit failed: unexpected commit digest sha256:01, " +
			"expected sha256:00: failed precondition", task.ImageInvalid},
		{"failed commit on ref \"layer-sha256:00\": commit failed: unexpected commit size 1, expected 2: " +
			"failed precondition", task.ImageInvalid},
		{"failed to copy: httpReadSeeker: failed open: could not fetch content descriptor sha256:00 " +
			"(application/vnd.oci.image.layer.v1.tar+gzip) from remote: not found", task.ImageInvalid},
		{"failed to extract layer (application/vnd.oci.image.layer.v1.tar+gzip sha256:00) to overlayfs as " +
			"\"extract-1\": archive/tar: invalid tar header", task.ImageInvalid},
		{"failed to extract layer (application/vnd.oci.image.layer.v1.tar+gzip sha256:00) to overlayfs as " +
			"\"extract-1\": write /x: no space left on device", ""},
		{"wrong diff id calculated on extraction \"sha256:00\"", task.ImageInvalid},
	} {
		f, _ := errors.AsType[*runtime.Failure](pullError(named(t, "r/x:1"), errStream{tt.text}))
		var got task.Outcome
		if f != nil {
			got = f.Outcome
		}
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.text, got, tt.want)
		}
	}
	noEngine := pullError(named(t, "r/x:1"), errors.New("Cannot connect to the Docker daemon"))
	if _, ok := errors.AsType[*runtime.Failure](noEngine); ok {
		t.Error("no engine: got a failure of the task, want the engine's fault")
	}
	// The repository's name must not affect the result.
	text := "unexpected status from HEAD request to https://r/v2/denied/manifests/sha256:00: 500 Internal Server Error"
	f, _ := errors.AsType[*runtime.Failure](pullError(named(t, "r.test/denied:1"), errStream{text}))
	if f == nil || f.Outcome != task.ImageUnavailable {
		t.Errorf("%s: got %v, want image_unavailable", text, f)
	}
	// If the status code is sufficient, no text is needed.
	for kind, want := range map[error]task.Outcome{
		errdefs.ErrUnauthenticated: task.ImageDenied, errdefs.ErrPermissionDenied: task.ImageDenied,
		errdefs.ErrNotFound: task.ImageNotFound, errdefs.ErrResourceExhausted: task.ImageUnavailable, errdefs.ErrUnavailable: task.ImageUnavailable,
	} {
		f, _ := errors.AsType[*runtime.Failure](pullError(named(t, "r/x:1"), refusal(kind, "no")))
		if f == nil || f.Outcome != want {
			t.Errorf("%v: got %v, want %s", kind, f, want)
		}
	}
}

func named(t *testing.T, ref string) reference.Named {
	t.Helper()
	name, err := canonical(ref)
	if err != nil {
		t.Fatal(err)
	}
	return name
}

// FuzzPullStream checks that any stream comes to an end and errors in it are found.
func FuzzPullStream(f *testing.F) {
	f.Add(`{"status":"Pulling"}` + "\n" + `{"errorDetail":{"message":"x"},"error":"x"}`)
	f.Add(`{"status":1}`)
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		err := follow(strings.NewReader(text), func(_, _ int64) {})
		var said errStream
		if errors.As(err, &said) && said.text == "" {
			t.Errorf("%q: got an error without a text", text)
		}
	})
}

// Messages of the engine (20.10.24) for paths that lead nowhere, and similar ones for
// other faults.
func TestPathsThatLeadNowhere(t *testing.T) {
	const root = "/var/lib/docker/overlay2/cd11/merged"
	for _, tt := range []struct {
		kind       error
		path, text string
		want       bool
	}{
		{errdefs.ErrInternal, "/l/x", "evalSymlinksInScope: too many links in " + root + "/l", true},
		{errdefs.ErrInternal, "/f/x", "lstat " + root + "/f/x: not a directory", true},
		{errdefs.ErrInternal, "/f/not a directory", "lstat " + root + "/f/not a directory: not a directory", true},
		{errdefs.ErrInternal, "/l/x", "SecureJoin /l/x: too many levels of symbolic links", true},
		{errdefs.ErrInternal, "/long", "lstat " + root + "/long: file name too long", true},

		{errdefs.ErrInternal, "/x/not a directory", "lstat " + root + "/x/not a directory: input/output error", false},
		{errdefs.ErrInternal, "/x: not a directory", "mount " + root + "/x: not a directory", false},
		{errdefs.ErrInternal, "/evalSymlinksInScope: too many links in /x", "open " + root + "/evalSymlinksInScope: too many links in /x: input/output error", false},
		{errdefs.ErrInternal, "/x", "error creating overlay mount to " + root + ": too many levels of symbolic links; and more", false},
		{errors.New("not an answer"), "/f/x", "lstat " + root + "/f/x: not a directory", false},
	} {
		if got := isNoPath(refusal(tt.kind, tt.text), tt.path); got != tt.want {
			t.Errorf("%s: %s: got %v, want %v", tt.path, tt.text, got, tt.want)
		}
	}
}
