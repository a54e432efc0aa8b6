package api_test

import (
	"bufio"
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/crypto/bcrypt"

	httpapi "ecs/control/api"
	"ecs/control/auth"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func putKey(w *apitest.World, id, secret string, role access.Role, limits access.Limits) {
	w.T.Helper()
	if out := w.Apply(state.PutKey{Key: access.Key{ID: id, Role: role, Hash: auth.HashSecret(secret), Limits: limits}}); out.Err != nil {
		w.T.Fatal(out.Err)
	}
}

func hashed(t *testing.T, secret string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(secret), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return string(hash)
}

// newRevocationWorld returns a world with keys in the replicated state and in an htpasswd
// file, whose requests end when their keys are revoked. path is that of the file.
func newRevocationWorld(t *testing.T, lines ...string) (w *apitest.World, ring *auth.Keyring, path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "htpasswd")
	if err := os.WriteFile(path, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	file, err := auth.NewHtpasswd(path)
	if err != nil {
		t.Fatal(err)
	}
	w = apitest.NewWorld(t, func(c *apitest.Config) {
		ring = auth.NewKeyring(file, access.Operate, c.Reader.(*apitest.World))
		c.Auth = ring
	})
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() { defer close(over); _ = w.Handler.EndLapsed(ctx) }()
	t.Cleanup(func() { cancel(); <-over })
	return w, ring, path
}

// All requests of a key end when it is revoked: output, events, attachments and long
// polls.
func TestRevokedKeyEndsItsRequests(t *testing.T) {
	w, _, _ := newRevocationWorld(t, "z:"+hashed(t, "z"))
	putKey(w, "boss", "boss", access.Admin, access.Limits{})
	putKey(w, "gone", "gone", access.Run, access.Limits{})
	putKey(w, "stays", "stays", access.Run, access.Limits{})
	open := func(key string) (id string, ended []<-chan error) {
		t.Helper()
		auth := []string{"Authorization", apitest.Basic(key, key)}
		a := w.Do(http.MethodPost, "/v2/tasks", `{"image":"busybox:1","open_stdin":true}`, auth...)
		id = w.Task(a).ID
		for _, path := range []string{"/events", "/output?stream=stdout&follow=true"} {
			req, err := http.NewRequest(http.MethodGet, w.URL+"/v2/tasks/"+id+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			req.Header.Set(auth[0], auth[1])
			done := make(chan error, 1)
			ended = append(ended, done)
			go func() {
				resp, err := http.DefaultClient.Do(req)
				if err == nil {
					_, err = bufio.NewReader(resp.Body).WriteTo(discard{})
					resp.Body.Close()
				}
				done <- err
			}()
		}
		conn, resp, err := websocket.Dial(t.Context(), w.URL+"/v2/tasks/"+id+"/attach", &websocket.DialOptions{
			Subprotocols: []string{api.AttachProtocol}, HTTPHeader: http.Header{auth[0]: {auth[1]}}})
		if err != nil {
			t.Fatal(resp, err)
		}
		typing := make(chan error, 1)
		ended = append(ended, typing)
		go func() {
			for {
				if _, _, err := conn.Read(t.Context()); err != nil {
					typing <- err
					return
				}
			}
		}()
		t.Cleanup(func() { _ = conn.CloseNow() })
		waiting := make(chan error, 1)
		ended = append(ended, waiting)
		go func() {
			a, err := w.Try(http.MethodGet, "/v2/tasks/"+id+"?wait=1m", "", auth...)
			if err == nil && a.Status != http.StatusUnauthorized && key == "gone" {
				t.Errorf("a long poll of the revoked key got %d %s", a.Status, a.Body)
			}
			waiting <- err
		}()
		return id, ended
	}
	_, gone := open("gone")
	id, stays := open("stays")
	apitest.Eventually(t, "all requests to be in progress", func() bool {
		return httpapi.InProgress(w.Handler.Handler) == len(gone)+len(stays)
	})
	w.Apply(state.RevokeKey{ID: "gone", By: "boss"})
	late := time.After(10 * time.Second)
	for i, ended := range gone {
		select {
		case <-ended:
		case <-late:
			t.Fatalf("request %d of the revoked key continues", i)
		}
	}
	for i, ended := range stays {
		select {
		case err := <-ended:
			t.Errorf("request %d of another key ended: %v", i, err)
		default:
		}
	}
	// Cancel the task, so that the other requests end.
	w.Do(http.MethodPost, "/v2/tasks/"+id+"/cancel", "", "Authorization", apitest.Basic("stays", "stays"))
	for _, ended := range stays {
		<-ended
	}
}

type discard struct{}

func (discard) Write(p []byte) (int, error) { return len(p), nil }

// Requests also end if their key is deleted from the file or gets another secret there.
func TestKeyDeletedFromTheFileEndsItsRequests(t *testing.T) {
	keep := "keep:" + hashed(t, "keep")
	w, ring, path := newRevocationWorld(t, keep, "gone:"+hashed(t, "gone"))
	who := func(key string) access.Principal {
		p, err := ring.Authenticate(t.Context(), auth.Attempt{Key: key, Secret: key})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	left, release := httpapi.AddActive(t.Context(), w.Handler.Handler, who("gone"))
	defer release()
	stays, release := httpapi.AddActive(t.Context(), w.Handler.Handler, who("keep"))
	defer release()
	text := strings.Join([]string{keep, "gone:" + hashed(t, "another"), ""}, "\n")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	select {
	case <-left.Done():
	case <-time.After(20 * time.Second):
		t.Error("a request continues after its secret was changed")
	}
	if stays.Err() != nil {
		t.Error("another key's request ended")
	}
	// This covers a key that became invalid after authentication and before the request
	// was added.
	if late, release := httpapi.AddActive(t.Context(), w.Handler.Handler, access.Principal{Key: "gone", Owner: "gone"}); late.Err() == nil {
		t.Error("a request starts although its key is not valid")
	} else {
		release()
	}
}

func TestAttachmentEndsWhenItsClientDisconnects(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(apitest.Interactive)
	w.Start(id)
	c := w.Attach(id, "")
	c.TypeIn("x")
	c.ReadUntil("the input to be read", func() bool { return c.Stdin().Taken == 1 })
	_ = c.Conn.CloseNow()
	apitest.Eventually(t, "the attachment to end after its client disconnected", func() bool { return httpapi.InProgress(w.Handler.Handler) == 0 })
}
