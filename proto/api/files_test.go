package api

import (
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"
)

// A control node with TLS prefers HTTP/2, so a connection for uploads must not offer it.
func TestUploadsReachAServiceThatPrefersHTTP2(t *testing.T) {
	requests := make(chan string, 1)
	service := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- r.Proto + " " + string(body)
		w.WriteHeader(http.StatusNoContent)
	}))
	service.EnableHTTP2 = true
	service.StartTLS()
	defer service.Close()
	roots := x509.NewCertPool()
	roots.AddCert(service.Certificate())
	write := func(w io.Writer) error {
		_, err := io.WriteString(w, "tar")
		return err
	}
	for name, trust := range map[string]Option{"own transport": WithRoots(roots), "caller's transport": WithTransport(service.Client().Transport)} {
		t.Run(name, func(t *testing.T) {
			c, err := New([]string{service.URL}, "key", "secret", trust, WithPatience(0))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			expect := func(err error, want string) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
				if got := <-requests; got != want {
					t.Errorf("the service got %q, want %q", got, want)
				}
			}
			expect(c.SendFiles(t.Context(), "task", write), "HTTP/1.1 tar")
			expect(c.PushLayer(t.Context(), "digest", write), "HTTP/1.1 tar")
			expect(c.RemoveImage(t.Context(), "image", ""), "HTTP/2.0 ")
		})
	}
}

func TestFilesWaitForTheirTaskBehindAProxyThatTakesThemAtOnce(t *testing.T) {
	answers := append(slices.Repeat([]string{"503 not_ready"}, 100), "{}")
	write := func(w io.Writer) error {
		_, err := io.WriteString(w, "tar")
		return err
	}
	withSandboxScript(t, answers, func(t *testing.T, c *Client, _ *sandboxScript) {
		if err := c.SendFiles(t.Context(), "t1", write); err != nil {
			t.Error(err)
		}
	})
	withSandboxScript(t, answers, func(t *testing.T, c *Client, _ *sandboxScript) {
		if c.SendBatchFiles(t.Context(), "b1", write) == nil {
			t.Error("the client has waited beyond its patience for an object store that fails")
		}
	})
}

func TestALargeTransferThatKeepsBreakingIsGivenUp(t *testing.T) {
	tar := make([]byte, proxyBuffers+1)
	withSandboxScript(t, []string{"503 not_ready", "503 not_ready", "{}"}, func(t *testing.T, c *Client, _ *sandboxScript) {
		c.timeout = time.Nanosecond
		err := c.SendFiles(t.Context(), "t1", func(w io.Writer) error {
			_, err := w.Write(tar)
			return err
		})
		if !errors.Is(err, &Problem{Code: CodeNotReady}) {
			t.Errorf("got %v, want the second refusal", err)
		}
	})
}
