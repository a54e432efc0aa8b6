package images_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/grpc"

	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/control/store/objects"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/pki"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/fake/apitest"
	"ecs/test/fake/layers"
)

func TestAnAgentNeedsTheKeyOfAnIntactImage(t *testing.T) {
	log, memory, quiet := &apitest.Backend{T: t, Store: state.NewStore(state.Limits{})}, new(storetest.Memory), slog.New(slog.DiscardHandler)
	log.Apply(state.UseLogVersion{LogVersion: version.Log})
	log.Apply(state.Found{Cluster: "c"})
	store, layer := objects.NewStore(objects.Config{Store: memory}, log.Snapshot), layers.File("a", "b")
	service := images.New(log, store, quiet)
	if err := service.PutLayer(t.Context(), "ann", layer.Digest, bytes.NewReader(layer.Gzip)); err != nil {
		t.Fatal(err)
	}
	image, err := service.Store(t.Context(), state.ImageName{Owner: "ann", Name: "app"}, layers.Config(layer))
	if err != nil {
		t.Fatal(err)
	}
	key := string(log.Snapshot().Images().Key("ann", image.Digest))
	ask := func(role pki.Role, id string, want codes.Code) {
		t.Helper()
		server := images.NewServer(service, func(context.Context) (pki.Identity, error) { return pki.Identity{Role: role}, nil })
		_, err := server.Manifest(t.Context(), &ecsv1.BlobRequest{Id: id})
		if lost := log.Snapshot().Images().BlobByID(key).Lost; status.Code(err) != want || lost != (want == codes.DataLoss) {
			t.Errorf("got %v, and the image is lost: %t; want %s", err, lost, want)
		}
	}
	ask(pki.RoleControl, key, codes.PermissionDenied)
	ask(pki.RoleAgent, image.Digest, codes.NotFound)
	for _, want := range []codes.Code{codes.DataLoss, codes.OK} { // the second change undoes the first
		memory.Change("c/"+key+"/blob.000000", func(b []byte) []byte { b[0] ^= 1; return b })
		ask(pki.RoleAgent, key, want)
	}
}

// starting is the state of a node that has not found a leader since its start.
type starting struct{ *apitest.Backend }

func (starting) CaughtUp() bool { return false }

func TestAStartingNodeGivesAgentsNoImages(t *testing.T) {
	log := starting{&apitest.Backend{T: t, Store: state.NewStore(state.Limits{})}}
	asAgent := func(context.Context) (pki.Identity, error) { return pki.Identity{Role: pki.RoleAgent}, nil }
	server := images.NewServer(images.New(log, nil, slog.New(slog.DiscardHandler)), asAgent)
	if _, err := server.Manifest(t.Context(), &ecsv1.BlobRequest{Id: "any"}); status.Code(err) != codes.Unavailable {
		t.Errorf("got %v, want Unavailable", err)
	}
}

type pieces struct {
	grpc.ServerStream
	bytes.Buffer
}

func (*pieces) Context() context.Context { return context.Background() }

func (p *pieces) Send(m *ecsv1.BlobPiece) error {
	_, err := p.Write(m.GetData())
	return err
}

func TestAnEarlierAgentGetsZstdWithoutCompression(t *testing.T) {
	log := &apitest.Backend{T: t, Store: state.NewStore(state.Limits{})}
	log.Apply(state.UseLogVersion{LogVersion: version.Log})
	log.Apply(state.Found{Cluster: "c"})
	service := images.New(log, objects.NewStore(objects.Config{Store: new(storetest.Memory)}, log.Snapshot), slog.New(slog.DiscardHandler))
	plain := layers.Tar("a", make([]byte, 9<<20))
	put := func(window int) error {
		var sent bytes.Buffer
		w, _ := zstd.NewWriter(&sent, zstd.WithWindowSize(window))
		w.Write(plain)
		w.Close()
		return service.PutLayer(t.Context(), "ann", layers.Of(plain).Digest, &sent)
	}
	if err := put(4 << 20); !strings.Contains(fmt.Sprint(err), "without --long") {
		t.Errorf("with a large window: got %v", err)
	}
	err := put(2 << 20)
	image, unnamed := service.Store(t.Context(), state.ImageName{Owner: "ann", Name: "app"}, layers.Config(layers.Of(plain)))
	if err != nil || unnamed != nil {
		t.Fatal(err, unnamed)
	}
	server := images.NewServer(service, func(context.Context) (pki.Identity, error) { return pki.Identity{Role: pki.RoleAgent}, nil })
	for _, knowsZstd := range []bool{true, false} {
		m, err := server.Manifest(t.Context(), &ecsv1.BlobRequest{Id: string(log.Snapshot().Images().Key("ann", image.Digest)), Zstd: knowsZstd})
		var got pieces
		for _, offset := range []int{0, 100} { // as after a broken connection
			got.Truncate(offset)
			err = errors.Join(err, server.Read(&ecsv1.BlobRequest{Id: m.Layers[0].Id, Offset: int64(offset), Zstd: knowsZstd}, &got))
		}
		if l := m.Layers[0]; err != nil || l.Bytes != int64(got.Len()) || l.Digest != layers.Of(got.Bytes()).Digest || bytes.HasPrefix(got.Bytes(), plain) == knowsZstd {
			t.Errorf("with zstd=%t: got %d bytes and %v for %v", knowsZstd, got.Len(), err, l)
		}
	}
}
