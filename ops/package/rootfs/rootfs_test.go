package rootfs

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"testing"
)

func TestArchivesAreReproducibleAndWhole(t *testing.T) {
	entries := []Entry{Dir("bin", 0o755), File("bin/x", 0o755, []byte("body")).Of(7), Link("x", "bin/x")}
	first, err := Pack(entries)
	if err != nil {
		t.Fatal(err)
	}
	second, err := Pack(entries)
	if err != nil || !bytes.Equal(first, second) {
		t.Errorf("packed again: got other bytes (%v), want the same", err)
	}
	found := map[string]string{}
	for in := tar.NewReader(bytes.NewReader(first)); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(in)
		if err != nil {
			t.Fatal(err)
		}
		found[h.Name] = string(body) + h.Linkname
		if owned := h.Name == "bin/x"; owned != (h.Uid == 7) || owned != (h.Gid == 7) {
			t.Errorf("%s belongs to %d:%d, want 7:7 for bin/x alone", h.Name, h.Uid, h.Gid)
		}
	}
	if found["bin/x"] != "body" || found["x"] != "bin/x" || len(found) != 3 {
		t.Errorf("got %v, want the directory, the file and the link", found)
	}
}
