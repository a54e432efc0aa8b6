package templates

import (
	"archive/tar"
	"bytes"
	"io"
	"os/exec"
	"path"
	"strings"
	"testing"
	"unicode/utf8"

	"ecs/control/state"
	"ecs/internal/sandbox"
)

func TestOnlyVariablesAreExpanded(t *testing.T) {
	const literal = "pa$$word $1 $(echo a) `echo b` \"c\" 'd' \\n %s $"
	for text, want := range map[string]string{"$A:${A}x:${B:-none}:$B": "a b:a bx:none:", `\$A`: "$A", literal: literal} {
		cmd := exec.Command("sh", "-c", "printf %s "+expandable(text))
		cmd.Env = []string{"A=a b"}
		if got, err := cmd.CombinedOutput(); string(got) != want {
			t.Errorf("%s: got %q and %v, want %q", text, got, err, want)
		}
	}
}

func FuzzCopyStaysInItsDestination(f *testing.F) {
	for _, name := range []string{"app", "app/a", "apple", "app/../../etc/passwd"} {
		var upload bytes.Buffer
		_ = tar.NewWriter(&upload).WriteHeader(&tar.Header{Name: name})
		f.Add("./app/*", upload.Bytes())
	}
	f.Fuzz(func(t *testing.T, pattern string, upload []byte) {
		source, _ := fixedPart(pattern)
		_ = placement{source: source, destination: "/srv", intoDir: true}.each(bytes.NewReader(upload), func(h *tar.Header, _ io.Reader) error {
			if !strings.HasPrefix(path.Clean(h.Name)+"/", "/srv/") {
				t.Errorf("a file goes to %q", h.Name)
			}
			return nil
		})
	})
}

func FuzzOutputLeavesRoomInTheLog(f *testing.F) {
	f.Add([]byte("a\xff\x1b[2J\r\n\nb"))
	f.Add([]byte("without an end of line, ä"))
	f.Fuzz(func(t *testing.T, output []byte) {
		var l buildLog
		for i := range 4000 {
			l.take(sandbox.Piece{Stream: i % 2, Data: output})
		}
		l.flush()
		l.say("next step")
		_, lines := l.unreported()
		var size int64
		for _, line := range lines {
			if size += line.Size(); !utf8.ValidString(line.Text) || strings.Contains(line.Text, "\x1b") || len(line.Text) > maxLine {
				t.Fatalf("the log has the line %q", line.Text)
			}
		}
		if last := lines[len(lines)-1].Text; size > state.MaxBuildLog || last != "next step" {
			t.Errorf("the log has %d bytes, and ends with %q", size, last)
		}
	})
}

func TestAHardLinkMovesWithItsFile(t *testing.T) {
	var upload, placed bytes.Buffer
	_ = tar.NewWriter(&upload).WriteHeader(&tar.Header{Typeflag: tar.TypeLink, Name: "app/twin", Linkname: "app/main"})
	if err := (placement{source: "/app", destination: "/srv"}).archive(&placed, &upload); err != nil {
		t.Fatal(err)
	}
	if h, err := tar.NewReader(&placed).Next(); err != nil || h.Name != "/srv/twin" || h.Linkname != "/srv/main" {
		t.Errorf("got %+v and %v", h, err)
	}
}
