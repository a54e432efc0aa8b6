package objectstore_test

import (
	"context"
	"errors"
	"testing"

	"ecs/internal/objectstore"
	"ecs/internal/objectstore/storetest"
)

func TestFindByListNeedsFewRequestsAndExactNames(t *testing.T) {
	store := new(storetest.Memory)
	for _, name := range []string{"f/s.000000", "f/s.000001", "f/s.000001.tmp", "f/s.000002"} {
		if err := store.Create(t.Context(), name, make([]byte, objectstore.BlockBytes)); err != nil {
			t.Fatal(err)
		}
	}
	requests := 0
	store.Fail(func(context.Context, string, string) error { requests++; return nil })
	const size = 2*objectstore.PartBytes + 1
	folder := objectstore.Folder{Store: store, Path: "f"}
	if err := folder.FindByList(t.Context(), "s", size); err != nil || requests != 2 {
		t.Errorf("got %v after %d requests, want success after 2", err, requests)
	}
	store.Delete(t.Context(), "f/s.000001")
	if err := folder.FindByList(t.Context(), "s", size); !errors.Is(err, objectstore.ErrNotFound) {
		t.Errorf("got %v without the middle object, want ErrNotFound", err)
	}
}
