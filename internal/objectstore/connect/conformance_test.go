package connect_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"ecs/internal/objectstore"
	"ecs/internal/objectstore/connect"
	"ecs/test/fake/store"
)

var (
	givenStore       = flag.String("store", "", "also test the store with this `URL`")
	givenCredentials = flag.String("credentials", "", "`FILE` with the credentials for -store")
)

func open(t *testing.T, url, credentials string) objectstore.Store {
	t.Helper()
	s, err := connect.Open(url, credentials)
	must(t, err)
	return s
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(ctx context.Context, s objectstore.Store, name string, offset, length int64) (string, error) {
	content, err := s.Read(ctx, name, offset, length)
	if err != nil {
		return "", err
	}
	defer content.Close()
	data, err := io.ReadAll(content)
	return string(data), err
}

func list(ctx context.Context, s objectstore.Store, dir string) (names []string, err error) {
	for name, err := range s.List(ctx, dir) {
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	slices.Sort(names)
	return names, nil
}

// everyCall returns the error of each method of a store.
func everyCall(ctx context.Context, s objectstore.Store) map[string]error {
	_, readErr := read(ctx, s, "cluster/task/object", 0, 1)
	_, listErr := list(ctx, s, "cluster/task/")
	return map[string]error{"Read": readErr, "List": listErr,
		"Create": s.Create(ctx, "cluster/task/object", []byte("x")), "Delete": s.Delete(ctx, "cluster/task/object")}
}

// wantFailures checks that every call fails with a text, and not as if the store worked.
func wantFailures(t *testing.T, s objectstore.Store, text string) {
	t.Helper()
	for method, err := range everyCall(t.Context(), s) {
		if err == nil || errors.Is(err, objectstore.ErrNotFound) || !strings.Contains(err.Error(), text) || strings.Contains(err.Error(), "task/object") {
			t.Errorf("%s: %v; want a failure with %q and without the name of the object", method, err, text)
		}
	}
}

// conformance checks the contract of objectstore.Store. It deletes what it has created.
func conformance(t *testing.T, s objectstore.Store) {
	ctx, cluster := t.Context(), "test-"+rand.Text()+"/"
	wantList := func(t *testing.T, dir string, want ...string) {
		t.Helper()
		if got, err := list(ctx, s, cluster+dir); err != nil || !slices.Equal(got, want) {
			t.Errorf("list of %q: %q, %v; want %q", dir, got, err, want)
		}
	}
	wantList(t, "")
	for _, name := range []string{"probe", "a/digits", "a/other", "ab/x"} {
		must(t, s.Create(ctx, cluster+name, []byte("0123456789")))
	}
	t.Run("ranges", func(t *testing.T) {
		for _, c := range []struct {
			offset, length int64
			want           string
		}{{0, 10, "0123456789"}, {0, 1, "0"}, {3, 4, "3456"}, {9, 1, "9"}, {7, 100, "789"}, {0, 100, "0123456789"}, {10, 1, ""}, {50, 5, ""}} {
			if got, err := read(ctx, s, cluster+"a/digits", c.offset, c.length); err != nil || got != c.want {
				t.Errorf("%d bytes from %d: %q, %v; want %q", c.length, c.offset, got, err, c.want)
			}
		}
	})
	t.Run("objects are not replaced", func(t *testing.T) {
		if err := s.Create(ctx, cluster+"a/digits", []byte("forged")); !errors.Is(err, objectstore.ErrExists) {
			t.Errorf("the second Create: %v", err)
		}
		if got, err := read(ctx, s, cluster+"a/digits", 0, 10); got != "0123456789" {
			t.Errorf("the object now has %q, %v", got, err)
		}
	})
	t.Run("missing objects", func(t *testing.T) {
		for _, name := range []string{"a/missing", "a/digit", "missing/x"} {
			if _, err := read(ctx, s, cluster+name, 0, 1); !errors.Is(err, objectstore.ErrNotFound) {
				t.Errorf("read %s: %v", name, err)
			}
			must(t, s.Delete(ctx, cluster+name))
		}
	})
	t.Run("lists", func(t *testing.T) {
		wantList(t, "", "a/", "ab/", "probe")
		wantList(t, "a/", "digits", "other")
		wantList(t, "missing/")
		for range s.List(ctx, cluster) {
			break
		}
	})
	t.Run("an empty object", func(t *testing.T) {
		must(t, s.Create(ctx, cluster+"a/empty", nil))
		if got, err := read(ctx, s, cluster+"a/empty", 0, 1); err != nil || got != "" {
			t.Errorf("%q, %v", got, err)
		}
	})
	t.Run("an ended context", func(t *testing.T) {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		for method, err := range everyCall(ended, s) {
			if !errors.Is(err, context.Canceled) {
				t.Errorf("%s: %v", method, err)
			}
		}
	})
	t.Run("a stream of two objects", func(t *testing.T) {
		folder, data := objectstore.Folder{Store: s, Path: cluster + "stream"}, make([]byte, objectstore.PartBytes+1000)
		rand.Read(data)
		w := objectstore.NewUploader().Writer(ctx, "ann", folder, "stdout", 0)
		w.Patience = patience
		_, err := w.Write(data)
		must(t, errors.Join(err, w.Close()))
		r := folder.Reader(ctx, "stdout", int64(len(data)), 100_000, int64(len(data)))
		defer r.Close()
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, data[100_000:]) {
			t.Errorf("read %d bytes, %v; want those that were written", len(got), err)
		}
	})
	t.Run("creating while others delete", func(t *testing.T) {
		var all errgroup.Group
		for i := range 20 {
			name := fmt.Sprint(cluster, "busy/", i)
			all.Go(func() error { return errors.Join(s.Create(ctx, name, []byte("x")), s.Delete(ctx, name)) })
		}
		must(t, all.Wait())
		wantList(t, "busy/")
	})
	for _, dir := range []string{"a", "ab", "stream"} {
		_, err := objectstore.Folder{Store: s, Path: cluster + dir}.Delete(ctx)
		must(t, err)
		wantList(t, dir+"/")
	}
	must(t, s.Delete(ctx, cluster+"probe"))
}

func TestADirectoryConforms(t *testing.T) { conformance(t, open(t, "file://"+t.TempDir(), "")) }

func TestS3Conforms(t *testing.T) {
	t.Run("anonymous, in memory", func(t *testing.T) { conformance(t, open(t, store.New(t).URL, "")) })
	t.Run("with keys and a prefix, on disk", func(t *testing.T) {
		server, err := store.Start(store.Config{Dir: t.TempDir()})
		must(t, err)
		defer server.Close()
		conformance(t, open(t, "s3://"+store.Bucket+"/my%20prefix/ü?endpoint="+server.Endpoint, write(t, awsFile)))
	})
}

func TestTheGivenStoreConforms(t *testing.T) {
	if *givenStore != "" {
		conformance(t, open(t, *givenStore, *givenCredentials))
	}
}
