package content

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	contentapi "github.com/containerd/containerd/api/services/content/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// fakeContent has the blobs "whole" and "short". The latter ends one byte before its stated size.
type fakeContent struct {
	contentapi.UnimplementedContentServer
	data    []byte
	streams atomic.Int32
}

func (f *fakeContent) Info(_ context.Context, q *contentapi.InfoRequest) (*contentapi.InfoResponse, error) {
	size, found := map[string]int{"whole": len(f.data), "short": len(f.data) + 1}[q.Digest]
	if !found {
		return nil, status.Error(codes.NotFound, "no such blob")
	}
	return &contentapi.InfoResponse{Info: &contentapi.Info{Size: int64(size)}}, nil
}

func (f *fakeContent) Read(q *contentapi.ReadContentRequest, stream contentapi.Content_ReadServer) error {
	f.streams.Add(1)
	for chunk := range slices.Chunk(f.data[q.Offset:], 1000) {
		if err := stream.Send(&contentapi.ReadContentResponse{Data: chunk}); err != nil {
			return err
		}
	}
	return nil
}

// newStore returns the store of an engine that has no route /grpc, and accepts gRPC directly. The tests of package
// images use a real engine, which has that route.
func newStore(t *testing.T) (*Store, *fakeContent) {
	fake := &fakeContent{data: make([]byte, 100_000)}
	rand.Read(fake.data)
	services := grpc.NewServer()
	contentapi.RegisterContentServer(services, fake)
	routes := http.NewServeMux()
	routes.Handle("/"+contentapi.Content_ServiceDesc.ServiceName+"/", services)
	server := httptest.NewUnstartedServer(routes)
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	store, err := New(func(context.Context) (net.Conn, error) {
		return net.Dial("tcp", server.Listener.Addr().String())
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(store.Close)
	return store, fake
}

func TestABlobIsReadInOneStreamAndAgainFromAnyOffset(t *testing.T) {
	store, fake := newStore(t)
	blob, err := store.Open(t.Context(), "whole")
	if err != nil {
		t.Fatal(err)
	}
	for i, offset := range []int64{0, 1234} {
		blob.Seek(offset, io.SeekStart)
		got, err := io.ReadAll(blob)
		if err != nil || !bytes.Equal(got, fake.data[offset:]) || int(fake.streams.Load()) != i+1 {
			t.Errorf("from %d: got %d bytes and %v after %d streams", offset, len(got), err, fake.streams.Load())
		}
	}
}

func TestAMissingBlobIsNoErrorButAShortOneIs(t *testing.T) {
	store, _ := newStore(t)
	if blob, err := store.Open(t.Context(), "missing"); blob != nil || err != nil {
		t.Errorf("got %v and %v, want neither", blob, err)
	}
	blob, err := store.Open(t.Context(), "short")
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.ReadAll(blob)
	if !errors.As(err, new(*os.PathError)) || !strings.Contains(err.Error(), "only a part") {
		t.Errorf("got %v, want the short blob reported", err)
	}
}

func TestASilentEngineIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := New(func(context.Context) (net.Conn, error) {
			conn, _ := net.Pipe()
			return conn, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		if _, err := store.Open(t.Context(), "whole"); err == nil {
			t.Error("got no error")
		}
	})
}
