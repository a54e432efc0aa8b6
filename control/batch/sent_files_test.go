package batch

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

func TestABatchKnowsWhichFilesItSends(t *testing.T) {
	named := func(name string) map[string]string { return map[string]string{api.TarNameRecord: name} }
	for _, c := range []struct {
		entry tar.Header
		want  bool
	}{
		{tar.Header{Name: "zones/Berlin"}, true},
		{tar.Header{Name: "./zones/Berlin", PAXRecords: named("x")}, true},
		{tar.Header{Name: "zones", PAXRecords: named("Berlin")}, true},
		{tar.Header{Name: "zones", Typeflag: tar.TypeSymlink, Linkname: "own"}, true},
		{tar.Header{Name: "zones", PAXRecords: named("Rome")}, false},
		{tar.Header{Name: "zones/", Typeflag: tar.TypeDir}, false},
		{tar.Header{Name: "zones/Berlin2"}, false},
	} {
		var plain, compressed bytes.Buffer
		w, zip := tar.NewWriter(&plain), gzip.NewWriter(&compressed)
		errTar := errors.Join(w.WriteHeader(&tar.Header{Name: "other"}), w.WriteHeader(&c.entry), w.Close())
		_, errZip := zip.Write(plain.Bytes())
		if err := errors.Join(errTar, errZip, zip.Close()); err != nil {
			t.Fatal(err)
		}
		for _, tars := range [][][]byte{{plain.Bytes()}, {nil, compressed.Bytes()}} {
			s := newService(t)
			d := s.NewDraft("ann")
			if err := errors.Join(d.Add(Item{}), d.Complete(tars...)); err != nil {
				t.Fatal(err)
			}
			b, err := s.Submit(t.Context(), state.Batch{Template: &task.Task{ID: ID("t1")}, Parallel: 1}, d)
			if err != nil {
				t.Fatal(err)
			}
			if got := s.SendsFile(b, "/zones/Berlin"); got != c.want || s.SendsFile(b, "/Rome") {
				t.Errorf("%+v in %d tars: got %v", c.entry, len(tars), got)
			}
		}
	}
}
