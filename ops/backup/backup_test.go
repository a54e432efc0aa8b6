package backup

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func pair(t testing.TB) (public, private string) {
	t.Helper()
	public, private, err := NewKey()
	if err != nil {
		t.Fatal(err)
	}
	return public, private
}

func TestBackupIsReadWithItsKeyOnly(t *testing.T) {
	public, private := pair(t)
	files := []File{{State, []byte("the state")}, {"etc/ca.key", []byte("secret")}}
	var out bytes.Buffer
	if err := Write(&out, public+"\n", time.Unix(1, 0), files); err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(out.Bytes(), []byte("secret")) {
		t.Error("the backup is not encrypted")
	}
	got, err := Read(bytes.NewReader(out.Bytes()), "# the comment of a key file\n"+private+"\n")
	if err != nil || !slices.EqualFunc(got, files, func(a, b File) bool { return a.Name == b.Name && bytes.Equal(a.Data, b.Data) }) {
		t.Errorf("got %v, %v, want what was written", got, err)
	}
	_, other := pair(t)
	if _, err := Read(bytes.NewReader(out.Bytes()), other); !errors.Is(err, ErrKey) {
		t.Errorf("with another key: got %v", err)
	}
	for cut := range out.Len() {
		if _, err := Read(bytes.NewReader(out.Bytes()[:cut]), private); err == nil {
			t.Fatalf("the first %d of %d bytes are taken for a whole backup", cut, out.Len())
		}
	}
}

func TestForeignNamesAreRefused(t *testing.T) {
	public, private := pair(t)
	for _, bad := range []string{"../x", "etc/../../x", "/etc/passwd", "etc/a/b", "other", "etc/..", "etc/", `etc/..\..\x`} {
		var out bytes.Buffer
		if err := Write(&out, public, time.Now(), []File{{bad, nil}}); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(&out, private); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

func TestOldBackupsOfTheSameClusterAreRemoved(t *testing.T) {
	dir := t.TempDir()
	for _, other := range []string{"notes.txt", "ecs-b-20200101T000000Z.backup", "ecs-a-b-20200101T000000Z.backup"} {
		if err := os.WriteFile(filepath.Join(dir, other), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	take := func(text string, failure error) (string, error) {
		at = at.Add(time.Hour)
		return save(dir, "a", at, 2, func(w io.Writer) error { _, _ = io.WriteString(w, text); return failure })
	}
	for _, text := range []string{"1", "2", "3"} {
		if _, err := take(text, nil); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := take("4", errors.New("no space")); err == nil {
		t.Error("a failed backup is reported as saved")
	}
	entries, _ := os.ReadDir(dir)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if want := "ecs-a-20260102T050405Z.backup ecs-a-20260102T060405Z.backup ecs-a-b-20200101T000000Z.backup ecs-b-20200101T000000Z.backup notes.txt"; strings.Join(names, " ") != want {
		t.Errorf("got %s, want %s", names, want)
	}
	newest, err := latest(dir)
	if text, _ := os.ReadFile(newest); err != nil || string(text) != "3" {
		t.Errorf("the latest is %s, %v", newest, err)
	}
}

func FuzzRead(f *testing.F) {
	public, private := pair(f)
	var out bytes.Buffer
	if err := Write(&out, public, time.Now(), []File{{State, []byte("x")}}); err != nil {
		f.Fatal(err)
	}
	f.Add(out.Bytes())
	f.Fuzz(func(_ *testing.T, data []byte) { _, _ = Read(bytes.NewReader(data), private) })
}
