package unpack

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"

	"ecs/test/fake/layers"
)

func digestOf(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// withLayerAndVerify runs a test once with Layer and once with Verify, which must agree.
func withLayerAndVerify(t *testing.T, test func(t *testing.T, read func(Source) error)) {
	const limit = 1 << 20
	t.Run("Layer", func(t *testing.T) {
		test(t, func(from Source) error {
			_, err := Layer(t.Context(), newDir(t), from, &Budget{Bytes: limit})
			return err
		})
	})
	t.Run("Verify", func(t *testing.T) {
		test(t, func(from Source) error { return Verify(t.Context(), from, io.Discard, &Budget{Bytes: limit}) })
	})
}

func TestBytesAfterTheEndOfALayerAreIgnoredButVerified(t *testing.T) {
	plain := layers.Tar("file", []byte("content"))
	packed := layers.Of(plain).Gzip
	zeros := make([]byte, 300<<10)
	text := []byte("a signature")
	withLayerAndVerify(t, func(t *testing.T, read func(Source) error) {
		for name, tt := range map[string]struct{ afterTar, afterGzip []byte }{
			"one zero after the gzip stream": {afterGzip: zeros[:1]},
			"zeros after the gzip stream":    {afterGzip: zeros},
			"text after the gzip stream":     {afterGzip: text},
			"a member after zeros":           {afterGzip: slices.Concat(zeros[:512], packed)},
			"zeros after the tar":            {afterTar: zeros},
			"text after the tar":             {afterTar: text},
		} {
			layer := layers.Of(slices.Concat(plain, tt.afterTar))
			served := slices.Concat(layer.Gzip, tt.afterGzip)
			from := sourceOf(served)
			from.Digest = digestOf(served)
			from.DiffID = layer.Digest
			if err := read(from); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			from.Digest = digestOf(packed)
			if err := read(from); !errors.Is(err, ErrWrongBytes) {
				t.Errorf("%s, which the digest does not cover: got %v", name, err)
			}
		}
		bomb := slices.Concat(packed, make([]byte, 2<<20))
		if err := read(sourceOf(bomb)); !errors.Is(err, ErrTooLarge) {
			t.Errorf("more zeros than the limit: got %v", err)
		}
	})
}

func TestWrongBytesAreToldFromABrokenLayer(t *testing.T) {
	good := layers.File("file", "content")
	// The filler is larger than the pipes' buffers, so that the failure comes before the end of the download.
	filler := make([]byte, 4*chunksAhead*chunkSize)
	withLayerAndVerify(t, func(t *testing.T, read func(Source) error) {
		for name, served := range map[string][]byte{
			"nothing":              nil,
			"a page":               []byte("<html>Down for maintenance</html>"),
			"another layer":        layers.File("file", "other").Gzip,
			"a part of the layer":  good.Gzip[:len(good.Gzip)/2],
			"a long, invalid gzip": slices.Concat([]byte(gzipMagic+"\xff"), filler),
		} {
			from := sourceOf(served)
			from.DiffID = good.Digest
			from.Digest = digestOf(good.Gzip)
			if err := read(from); !errors.Is(err, ErrInvalid) || !errors.Is(err, ErrWrongBytes) {
				t.Errorf("%s in place of the layer: got %v", name, err)
			}
			from.Digest = digestOf(served)
			if err := read(from); !errors.Is(err, ErrInvalid) || errors.Is(err, ErrWrongBytes) {
				t.Errorf("%s as the layer itself: got %v", name, err)
			}
		}
		errLost := errors.New("the connection was lost")
		interrupted := Source{Digest: digestOf(good.Gzip), Copy: func(_ context.Context, to io.Writer) error {
			to.Write(slices.Concat([]byte(gzipMagic+"\xff"), filler))
			return errLost
		}}
		if err := read(interrupted); err != errLost {
			t.Errorf("a download that fails after the decompression has failed: got %v", err)
		}
	})
}

func TestWrongBytesAreFoundAfterTheExtractionHasFailed(t *testing.T) {
	from := sourceOf(bytes.Repeat([]byte("no tar. "), chunksAhead*chunkSize/2))
	from.Digest = digestOf(nil)
	_, err := Layer(t.Context(), newDir(t), from, &Budget{Bytes: 1 << 30})
	if !errors.Is(err, ErrWrongBytes) {
		t.Errorf("got %v", err)
	}
}

func TestVerifyCopiesTheBytesAndReturnsTheErrorOfItsWriter(t *testing.T) {
	layer := layers.File("file", "content")
	served := slices.Concat(layer.Gzip, make([]byte, 100))
	from := Source{Digest: digestOf(served), DiffID: layer.Digest, Copy: func(_ context.Context, to io.Writer) error {
		if _, err := to.Write(served); err != nil {
			return fmt.Errorf("download: %v", err)
		}
		return nil
	}}
	var copied bytes.Buffer
	err := Verify(t.Context(), from, &copied, &Budget{Bytes: 1 << 20})
	if err != nil || !bytes.Equal(copied.Bytes(), served) {
		t.Errorf("got %d of %d bytes, and %v", copied.Len(), len(served), err)
	}
	reader, closed := io.Pipe()
	reader.Close()
	if err := Verify(t.Context(), from, closed, &Budget{Bytes: 1 << 20}); err != io.ErrClosedPipe {
		t.Errorf("with a closed writer: got %v", err)
	}
}
