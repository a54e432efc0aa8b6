package tarfile

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"io"
	"io/fs"
	"strings"
	"testing"
	"time"
)

// misreported is a file that reports the sizes in turn, and then stays with the last one.
type misreported struct {
	io.ReadCloser
	sizes []int64
}

func (m *misreported) Stat() (fs.FileInfo, error) {
	h := &tar.Header{Size: m.sizes[0]}
	if len(m.sizes) > 1 {
		m.sizes = m.sizes[1:]
	}
	return h.FileInfo(), nil
}

func TestFilesWhoseSizeIsWrongOrChanges(t *testing.T) {
	content := make([]byte, maxUnsized+readAhead)
	rand.Read(content)
	for name, c := range map[string]struct {
		reports   []int64
		has, want int
		err       string
	}{
		"in /proc":           {[]int64{0}, 100, 100, ""},
		"in /sys":            {[]int64{4096}, 4, 4, ""},
		"large in /proc":     {[]int64{0}, maxUnsized, maxUnsized, ""},
		"too large in /proc": {[]int64{0}, len(content), 0, "longer than its size says"},
		"large and growing":  {[]int64{readAhead + 1}, len(content), readAhead + 1, ""},
		"small and growing":  {[]int64{1, 3 * readAhead}, len(content), 3 * readAhead, ""},
		"shrinking early":    {[]int64{2 * readAhead, 0}, 100, 0, "became shorter"},
		"shrinking late":     {[]int64{2 * readAhead, 0}, readAhead + 1, 0, "became shorter"},
	} {
		var b bytes.Buffer
		err := Write(tar.NewWriter(&b), Header("a", 0o644, time.Time{}, ""), "a", func(string) (fs.File, error) {
			return &misreported{io.NopCloser(bytes.NewReader(content[:c.has])), c.reports}, nil
		})
		if err != nil || c.err != "" {
			if err == nil || c.err == "" || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: got %v, want the error %q", name, err, c.err)
			}
			continue
		}
		in := tar.NewReader(&b)
		_, err = in.Next()
		if got, _ := io.ReadAll(in); err != nil || !bytes.Equal(got, content[:c.want]) {
			t.Errorf("%s: got %d bytes, %v, want the first %d", name, len(got), err, c.want)
		}
	}
}
