package inputs

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"ecs/proto/api"
)

// randomTar returns a tar with that many entries, and the same compressed.
func randomTar(rng *rand.Rand, entries int) (plain, packed []byte) {
	var a, b bytes.Buffer
	zip, _ := gzip.NewWriterLevel(&b, gzip.HuffmanOnly)
	w := tar.NewWriter(io.MultiWriter(&a, zip))
	for range entries {
		h := &tar.Header{Format: tar.FormatPAX, Typeflag: tar.TypeReg, Name: strings.Repeat("ä", 1+rng.IntN(99)), Mode: rng.Int64N(0o1000), ModTime: time.Unix(0, rng.Int64())}
		if rng.IntN(3) == 0 {
			h.Typeflag, h.Linkname = tar.TypeSymlink, "target"
		} else {
			h.Size, h.PAXRecords = 512*rng.Int64N(3)+rng.Int64N(2), map[string]string{api.TarNameRecord: "name"}
		}
		w.WriteHeader(h)
		w.Write(bytes.Repeat([]byte{byte(rng.IntN(3))}, int(h.Size)))
	}
	w.Close()
	zip.Close()
	return a.Bytes(), b.Bytes()
}

// entriesOf describes the entries of a valid tar.
func entriesOf(t *testing.T, from io.Reader) (entries []string) {
	for in := tar.NewReader(from); ; {
		h, err := in.Next()
		if err == io.EOF {
			return entries
		}
		content, failed := io.ReadAll(in)
		if err := errors.Join(err, failed); err != nil {
			t.Fatal(err)
		}
		entries = append(entries, fmt.Sprintln(h.Typeflag, h.Name, h.Linkname, h.Mode, h.ModTime, h.PAXRecords[api.TarNameRecord], string(content)))
	}
}

func TestJoinedTarsHaveAllEntriesInOrder(t *testing.T) {
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var tars []io.Reader
		var want []string
		for len(want) < 5 {
			plain, packed := randomTar(rng, rng.IntN(4))
			want = append(want, entriesOf(t, bytes.NewReader(plain))...)
			forms := [][]byte{plain, packed, plain[:len(plain)-2*tarBlock], slices.Concat(plain, make([]byte, 9000))}
			tars = append(tars, iotest.HalfReader(bytes.NewReader(forms[rng.IntN(len(forms))])))
		}
		if got := entriesOf(t, iotest.HalfReader(join(t.Context(), tars...))); !slices.Equal(got, want) {
			t.Errorf("seed %d: got %q, want %q", seed, got, want)
		}
	}
}

func TestAFailureOfTheStoreIsNotBlamedOnTheTar(t *testing.T) {
	plain, packed := randomTar(rand.New(rand.NewPCG(1, 0)), 2)
	for _, whole := range [][]byte{plain, packed} {
		for n := range len(whole) {
			broken := io.MultiReader(bytes.NewReader(whole[:n]), iotest.ErrReader(unreadable{io.ErrUnexpectedEOF}))
			if _, err := io.Copy(io.Discard, join(t.Context(), broken)); err == nil || lasting(err) != "" {
				t.Fatalf("after %d of %d bytes: got %v, want the error of the store", n, len(whole), err)
			}
		}
	}
}

func TestJoiningStopsInTheMiddleOfSkippedBytes(t *testing.T) {
	var packed bytes.Buffer
	zip, _ := gzip.NewWriterLevel(&packed, gzip.HuffmanOnly)
	zip.Write(make([]byte, 1<<20))
	zip.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	from := io.MultiReader(io.LimitReader(&packed, int64(packed.Len()/2)), callOnRead(cancel), &packed)
	if _, err := io.Copy(io.Discard, join(ctx, from)); !errors.Is(err, context.Canceled) || packed.Len() == 0 {
		t.Errorf("got %v with %d bytes unread, want it to stop early", err, packed.Len())
	}
}

// callOnRead is an empty reader that calls a function.
type callOnRead func()

func (f callOnRead) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func FuzzJoinedTarsAreValidOrRefused(f *testing.F) {
	plain, packed := randomTar(rand.New(rand.NewPCG(1, 0)), 2)
	f.Add(plain, packed)
	f.Add([]byte{}, []byte{})
	f.Add(plain[:700], []byte(gzipStart))
	f.Fuzz(func(t *testing.T, a, b []byte) {
		const most = 1 << 20
		switch got, err := io.ReadAll(io.LimitReader(join(t.Context(), bytes.NewReader(a), bytes.NewReader(b)), most)); {
		case err != nil && lasting(err) == "":
			t.Errorf("got %v, want a refusal", err)
		case err == nil && len(got) < most && len(entriesOf(t, bytes.NewReader(got))) == 0:
			t.Error("got a tar without entries, which agents refuse")
		}
	})
}
