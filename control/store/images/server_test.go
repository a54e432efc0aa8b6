package images_test

import (
	"bytes"
	"context"
	"log/slog"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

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
