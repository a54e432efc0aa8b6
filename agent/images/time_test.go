package images

import (
	"bytes"
	"context"
	"io"
	"log"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/test/fake/registry"
)

// bubble runs the given test function in a synctest bubble, where time is simulated. The function gets a bench with a
// fake registry, which is reached through in-memory connections.
func bubble(t *testing.T, do func(t *testing.T, b *bench)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		b := &bench{reg: registry.New(), host: "registry.test", store: new(store), log: &bytes.Buffer{}, dir: dir}
		b.reg.AddUser("alice", secret)
		l := bufconn.Listen(1 << 16)
		server := &http.Server{Handler: b, ErrorLog: log.New(io.Discard, "", 0)}
		served := make(chan error, 1)
		go func() { served <- server.Serve(l) }()
		b.close = sync.OnceFunc(func() { _ = server.Close(); <-served })
		b.restart(t)
		b.dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := l.DialContext(ctx)
			if err != nil {
				return nil, &net.OpError{Op: "dial", Err: err}
			}
			return conn, nil
		}
		do(t, b)
		b.Images.close()
		b.close()
		synctest.Wait()
	})
}

// restart simulates a restart of the agent. It replaces b.Images with a new instance that uses the same directory.
func (b *bench) restart(t *testing.T) {
	if b.Images != nil {
		b.Images.close()
	}
	b.Images = b.images(t, func(c *Config) {
		c.Insecure = []string{b.host}
		c.Dir = b.dir
	})
}

func TestPermissionIsAskedForAgainAfterAMinute(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		first := b.push(t, "team/app", "1")
		ref := b.host + "/team/app:1"
		b.mustEnsure(t, "o", ref, nil, first)
		second, err := b.reg.Push("team/app", "1", registry.Image{Files: map[string][]byte{"/new": {1}}})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(PermissionTTL - time.Second)
		b.mustEnsure(t, "o", ref, nil, first)
		if n := b.reg.Count("HEAD "); n != 1 {
			t.Errorf("got %d checks within a minute, want 1", n)
		}
		time.Sleep(2 * time.Second)
		b.mustEnsure(t, "o", ref, nil, second)
	})
}

func TestALocalImageTakesANameOver(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		digest := b.push(t, "team/app", "1")
		ref := b.host + "/team/app:1"
		b.mustEnsure(t, "o", ref, nil, digest)
		b.store.Put(ref, runtime.NodeImage{ID: "sha256:built"})
		time.Sleep(localRecheck)
		b.mustEnsure(t, "o", ref, nil, "sha256:built")
	})
}

func TestPermissionThatIsTakenBackEnds(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.reg.RequireTokens(401)
		b.push(t, "team/app", "1")
		b.reg.Private("team/app", "alice")
		ref := b.host + "/team/app:1"
		if _, err := b.ensure(t, "o", ref, alice); err != nil {
			t.Fatal(err)
		}
		b.reg.Private("team/app")
		time.Sleep(PermissionTTL + time.Second)
		_, err := b.ensure(t, "o", ref, alice)
		wantFailure(t, err, task.ImageDenied)
		// An outage of the registry must not bring back the access that alice has lost.
		b.close()
		_, err = b.ensure(t, "o", ref, alice)
		wantFailure(t, err, task.ImageUnavailable)
	})
}

func TestAnOutageIsBridgedForAnHourAndForTheSameCallerOnly(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		digest := b.push(t, "team/app", "1")
		ref := b.host + "/team/app:1"
		b.mustEnsure(t, "o", ref, nil, digest)
		b.reg.Fail("", registry.Broken, 0)
		time.Sleep(OfflinePermissionTTL - time.Minute)
		b.mustEnsure(t, "o", ref, nil, digest)
		_, err := b.ensure(t, "other", ref, nil)
		wantFailure(t, err, task.ImageUnavailable)

		// For some time, tasks cause no requests to the registry.
		before := len(b.reg.Requests())
		began := time.Now()
		b.mustEnsure(t, "o", ref, nil, digest)
		if n := len(b.reg.Requests()) - before; n != 0 || time.Since(began) > 0 {
			t.Errorf("got %d requests and %s for the next task, want none", n, time.Since(began))
		}
		time.Sleep(2 * time.Minute)
		_, err = b.ensure(t, "o", ref, nil)
		wantBlame(t, err, task.BlameSource)
		b.reg.Fail("", registry.None, 0)
		b.mustEnsure(t, "o", ref, nil, digest)

		// Delete the image from the node. A task now fails while the registry is down, even though the registry has
		// allowed access to the image within the last hour.
		b.reg.Fail("", registry.Broken, 0)
		b.store.Prune()
		time.Sleep(PermissionTTL)
		_, err = b.ensure(t, "o", ref, nil)
		wantBlame(t, err, task.BlameSource)
	})
}

func TestARegistryWithoutTLSMustBeAllowed(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		digest := b.push(t, "team/app", "1")
		strict := b.images(t, nil)
		_, err := strict.Ensure(t.Context(), Request{Ref: b.host + "/team/app:1", Auth: alice})
		wantFailure(t, err, task.ImageUnavailable, "does not speak TLS")
		if n := len(b.reg.Requests()); n != 0 {
			t.Errorf("got %d requests in the clear, want none", n)
		}
		b.mustEnsure(t, "o", b.host+"/team/app:1", nil, digest)
	})
}
