package cli

import (
	"strings"
	"testing"
)

func TestTheStatusNeverOverwritesOutput(t *testing.T) {
	var tty strings.Builder
	line := &statusLine{to: &tty, columns: func() int { return 6 }}
	c := &Console{Stdout: &checkedWriter{to: &tty, status: line}, status: line}
	c.Stdout.Write([]byte("half"))
	c.Status("too long")
	c.Status("ab")
	c.Stdout.Write([]byte("line\n"))
	c.Status("c")
	c.Status("")
	c.Status("")
	if want := "half\n\rtoo l\r\rab   \r\r  \rline\n\rc\r\r \r"; tty.String() != want {
		t.Errorf("got %q, want %q", tty.String(), want)
	}
}

func TestThereIsNoStatusWithoutATerminal(t *testing.T) {
	var text strings.Builder
	w := &checkedWriter{to: &text}
	c := &Console{Stdout: w, Stderr: w}
	c.shareTerminal(w, w)
	if c.Status("text"); text.Len() > 0 || c.ShowsStatus() {
		t.Errorf("got %q", text.String())
	}
}
