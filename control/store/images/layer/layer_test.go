package layer_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"ecs/control/store/images/layer"
	"ecs/internal/tarfile/sparse"
	"ecs/internal/task"
	"ecs/test/fake/layers"
)

const limit = 1 << 20

func digest(b []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(b)) }

func headers(all ...tar.Header) []byte {
	var plain bytes.Buffer
	w := tar.NewWriter(&plain)
	for _, h := range all {
		w.WriteHeader(&h)
	}
	return layers.Of(plain.Bytes()).Gzip
}

func names(t *testing.T, plain []byte) (all []string) {
	for r := tar.NewReader(bytes.NewReader(plain)); ; {
		h, err := r.Next()
		if err == io.EOF {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, h.Name)
	}
}

// checkCopy checks what an engine would read from an accepted layer.
func checkCopy(t *testing.T, plain []byte) (layer.Layer, error) {
	var stored bytes.Buffer
	l, err := layer.Copy(&stored, bytes.NewReader(layers.Of(plain).Gzip), limit)
	if err != nil {
		return l, err
	}
	r, _ := gzip.NewReader(bytes.NewReader(stored.Bytes()))
	read, err := io.ReadAll(r)
	if err != nil || l.Digest != digest(plain) || l.DiffID != digest(read) || l.StoredDigest != digest(stored.Bytes()) || l.Unpacked > limit {
		t.Fatalf("got %+v and %v, want the digests of what was sent and stored", l, err)
	}
	if !bytes.HasPrefix(read, plain) || !slices.Equal(names(t, read), names(t, plain)) {
		t.Fatal("the trailer has changed the files")
	}
	return l, nil
}

func TestStoredDigestsCannotBeComputedFromTheContent(t *testing.T) {
	whole := layers.Tar("a", []byte("text"))
	for name, plain := range map[string][]byte{"whole": whole, "no end marker": whole[:1024], "no padding": whole[:516], "empty": nil, "padded": append(whole, make([]byte, 8192)...)} {
		a, errA := checkCopy(t, plain)
		b, errB := checkCopy(t, plain)
		if errA != nil || errB != nil || a.DiffID == b.DiffID || a.StoredDigest == b.StoredDigest {
			t.Errorf("%s: got %+v (%v) and %+v (%v), want other stored digests each time", name, a, errA, b, errB)
		}
	}
}

func TestBadLayersAreRefused(t *testing.T) {
	good := layers.Noise("a", 100_000).Gzip
	flipped := slices.Clone(good)
	flipped[50_000] ^= 1
	var scattered sparse.Map
	for i := range int64(300) {
		scattered = append(scattered, sparse.Extent{Offset: i << 20, Length: 1})
	}
	for code, cases := range map[task.Code]map[string][]byte{
		task.CodeInvalidImage: {
			"nothing": nil, "a plain tar": layers.Tar("a", nil), "cut": good[:len(good)-3], "a changed bit": flipped,
			"garbage at the end": append(slices.Clone(good), "not another member"...), "no tar": layers.Of(bytes.Repeat([]byte("text"), 500)).Gzip,
			"a cut file": layers.Of(layers.Tar("a", make([]byte, 5000))[:2000]).Gzip, "a name outside": headers(tar.Header{Name: "a/../../b"}),
			"a hole that no node can make": layers.Sparse("a", 1<<62, nil).Gzip,
		},
		task.CodeTooLarge: {
			"a file, by its header alone": headers(tar.Header{Name: "a", Size: 1<<63 - 1}),
			"empty files":                 headers(slices.Repeat([]tar.Header{{Name: "a"}}, 257)...),
			"directories that it implies": headers(tar.Header{Name: strings.Repeat("d/", 300) + "a"}),
			"bytes in many blocks":        layers.Sparse("a", 1<<30, scattered).Gzip,
			"zeros after the end":         layers.Of(make([]byte, 2*limit)).Gzip,
		},
	} {
		for name, sent := range cases {
			if _, err := layer.Copy(io.Discard, bytes.NewReader(sent), limit); !errors.Is(err, &task.Error{Code: code}) {
				t.Errorf("%s: got %v, want %s", name, err, code)
			}
		}
	}
}

func TestABrokenConnectionIsNotADamagedLayer(t *testing.T) {
	good, broken := layers.Noise("a", 100_000).Gzip, errors.New("broken")
	for _, n := range []int{0, 5, 70_000, len(good)} {
		if _, err := layer.Copy(io.Discard, io.MultiReader(bytes.NewReader(good[:n]), iotest.ErrReader(broken)), limit); err != broken {
			t.Errorf("after %d bytes: got %v", n, err)
		}
	}
}

func FuzzCopy(f *testing.F) {
	f.Add(layers.Tar("a/b", []byte("text")))
	f.Add(layers.Tar(strings.Repeat("long", 70), nil))
	f.Add(layers.File("a", "b").Gzip)
	f.Add(layers.Sparse("a", 1<<40, sparse.Whole(1)).Gzip)
	f.Fuzz(func(t *testing.T, data []byte) {
		_, asTar := checkCopy(t, data)
		_, asGzip := layer.Copy(io.Discard, bytes.NewReader(data), limit)
		for _, err := range []error{asTar, asGzip} {
			if err != nil && !errors.As(err, new(*task.Error)) {
				t.Errorf("got %v, want a refusal", err)
			}
		}
	})
}
