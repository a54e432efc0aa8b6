package daemon

import (
	"bytes"
	"flag"
	"io"
	stdlog "log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestWhatAServerSendsUnaskedIsNotLogged(t *testing.T) {
	var logged bytes.Buffer
	defer stdlog.SetOutput(stdlog.Writer())
	stdlog.SetOutput(&logged)
	Program{Name: "test", Define: func(*flag.FlagSet) {}}.Main([]string{"--version"}, io.Discard, io.Discard, nil)

	closed := make(chan struct{})
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		defer close(closed)
		conn, _, _ := w.(http.Hijacker).Hijack()
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 204 No Content\r\n\r\nthe server's text")
		_, _ = io.Copy(io.Discard, conn) // net/http logs before it closes the connection
	}))
	defer s.Close()
	if answer, err := s.Client().Get(s.URL); err == nil {
		answer.Body.Close()
	}
	<-closed
	stdlog.Print("another line")
	if got := logged.String(); strings.Contains(got, "server's text") || !strings.Contains(got, "another line") {
		t.Errorf("got the log %q, want only the other line", got)
	}
}
