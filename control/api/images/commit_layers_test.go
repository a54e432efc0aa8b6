package images_test

import (
	"strings"
	"testing"

	"ecs/internal/task"
	"ecs/test/fake/layers"
)

func TestACommitStoresOnlyTheLayersThatItsOwnerLacks(t *testing.T) {
	w, _ := storeWorld(t)
	w.Saves.Layers = func(image string) []string { return strings.Split(strings.TrimSuffix(image, ":1"), "-") }
	w.Saves.LayerErr = &task.Error{Code: task.CodeCannotCommit}
	w.Pushed("pushed", layers.File("base", "debian"))
	for _, tt := range []struct {
		image           string
		layers          int
		sent, flattened int32
	}{
		{"debian-python-app", 4, 2, 0},
		{"debian-python-other-other", 5, 1, 0},
		{"debian-new-odd", 2, 1, 1},
		{"debian-new-odd", 2, 0, 0},
	} {
		id := w.Submitted(`{"idle":true,"image":"` + tt.image + `:1"}`)
		attempt := w.Start(id)
		image, err := w.Client().Sandbox(string(id)).Commit(t.Context(), tt.image)
		if sent, flattened := w.Saves.Sent.Swap(0), w.Saves.Bases.Swap(0); err != nil || image.Layers != tt.layers || sent != tt.sent || flattened != tt.flattened {
			t.Fatalf("got %+v and %v, with %d layers and %d whole images sent; want %+v", image, err, sent, flattened, tt)
		}
		w.Finish(attempt, task.Result{Outcome: task.Cancelled})
	}
	if pruned, err := w.Client().PruneLayers(t.Context()); err != nil || pruned.Layers > 0 {
		t.Errorf("got %+v and %v, want no unused layers", pruned, err)
	}
}

func TestManyCommitsMergeOnlyTheirChanges(t *testing.T) {
	w, _ := storeWorld(t)
	image := w.Pushed("app", layers.File("base", "debian"), layers.File("base", "python"))
	w.Saves.Layers = func(string) []string { return make([]string, image.Layers) }
	for range 62 + 1 + 61 {
		id := w.Submitted(`{"idle":true,"image":"` + image.Name + `"}`)
		attempt := w.Start(id)
		next, err := w.Client().Sandbox(string(id)).Commit(t.Context(), "app")
		if image = next; err != nil {
			t.Fatal(err)
		}
		w.Finish(attempt, task.Result{Outcome: task.Cancelled})
	}
	if image.Layers != 4 || w.Saves.Sent.Load() != 2 || w.Saves.Bases.Load() != 0 {
		t.Errorf("got %d layers after %d merges and %d whole images, want the base's 2, the second merge and the changes", image.Layers, w.Saves.Sent.Load(), w.Saves.Bases.Load())
	}
}
