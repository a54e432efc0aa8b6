package place_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"ecs/control/inventory"
	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/version"
)

// farm is a world with a planner, and with nodes n0, n1 and so on that report images.
type farm struct {
	*world
	hints   place.Hints
	planner *place.Planner
	reports map[task.NodeID]*inventory.Report
	now     time.Time
	tasks   int
}

func newFarm(t testing.TB, nodes, zones int) *farm {
	f := &farm{world: newWorld(t), hints: place.Hints{Images: inventory.New()}, reports: map[task.NodeID]*inventory.Report{}, now: time.Unix(1_700_000_000, 0)}
	f.all(state.UseLogVersion{LogVersion: version.Log})
	for i := range nodes {
		id := task.NodeID(fmt.Sprint("n", i))
		f.node(id, fmt.Sprint("z", i%zones), func(n *task.Node) { n.Attributes[task.AttributeStoredImages("linux/amd64")] = "true" })
		f.reports[id] = f.hints.Images.Open(id)
	}
	f.planner = place.NewPlanner(f.sn(), f.hints)
	return f
}

func (f *farm) has(node task.NodeID, refs ...string) { f.reports[node].Change(refs, nil) }

// push stores an image for ann. The layers' ids are their names, and their sizes the lengths of those.
func (f *farm) push(name string, layers ...string) func(*task.Spec) {
	for _, id := range layers {
		f.all(state.BeginBlob{ID: id, Owner: "ann"}, state.FinishBlob{Blob: state.Blob{ID: id, Owner: "ann", Digest: id, Bytes: int64(len(id))}})
	}
	ref := task.StoredImagePrefix + name + ":1"
	f.all(state.BeginBlob{ID: name, Owner: "ann"},
		state.FinishBlob{Blob: state.Blob{ID: name, Owner: "ann", Digest: name, Layers: layers, Platform: "linux/amd64"}},
		state.NameImage{ImageName: state.ImageName{Owner: "ann", Name: ref, Digest: name}})
	return func(s *task.Spec) { s.Image, s.Stored = ref, task.StoredImage{Digest: name, Platform: "linux/amd64"} }
}

// next returns a new task that reserves almost nothing.
func (f *farm) next(edit ...func(*task.Spec)) *task.Task {
	f.tasks++
	return aTask(task.ID(fmt.Sprint("t", f.tasks)), append([]func(*task.Spec){size(10, 1<<20)}, edit...)...)
}

// after lets time pass, and then places the waiting tasks.
func (f *farm) after(d time.Duration) []state.Decision {
	f.now = f.now.Add(d)
	f.planner.Update(f.sn())
	f.planner.SetTime(f.now)
	decisions := f.planner.Place(0)
	f.place(decisions)
	return decisions
}

func (f *farm) run(t *task.Task) task.NodeID {
	f.all(state.Submit{Task: t})
	return f.after(0)[0].Node
}

func (f *farm) want(node task.NodeID, t *task.Task) task.ID {
	f.t.Helper()
	if got := f.run(t); got != node {
		f.t.Fatalf("got %s for %s, want %s", got, t.Spec.Image, node)
	}
	return t.ID
}

func (f *farm) wantAttempts(want ...int) {
	f.t.Helper()
	var got []int
	for n := range f.sn().Nodes() {
		got = append(got, n.Attempts)
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("got %v attempts on the nodes, want %v", got, want)
	}
}

// downloadsOfNine runs 4 tasks of each of 9 images, of which at most parallel are unfinished, and returns the number of
// downloads. The tasks end in a random order.
func (f *farm) downloadsOfNine(specs []func(*task.Spec), interleaved bool, parallel int, cpu int64) int {
	rng, copies := rand.New(rand.NewPCG(1, 2)), map[string]bool{}
	for ended := range 36 {
		for f.tasks < min(36, ended+parallel) {
			i := f.tasks / 4
			if interleaved {
				i = f.tasks % 9
			}
			f.all(state.Submit{Task: f.next(specs[i], size(cpu, 1<<20))})
		}
		f.after(time.Second)
		t := oneOf(rng, slices.Collect(f.sn().Live())...)
		copies[fmt.Sprint(t.Live().Node, t.Spec.Image)] = true
		f.has(t.Live().Node, t.Spec.PinnedImage())
		f.fail(t.ID, task.Exited)
	}
	return len(copies)
}

func TestNineImagesAreDownloadedAboutOnce(t *testing.T) {
	for kind, imageNumber := range map[string]func(*farm, int) func(*task.Spec){
		"unrelated":      func(_ *farm, i int) func(*task.Spec) { return image(fmt.Sprint("i", i)) },
		"one repository": func(_ *farm, i int) func(*task.Spec) { return image(fmt.Sprint("host:5000/i:", i)) },
		"one base": func(f *farm, i int) func(*task.Spec) {
			return f.push(fmt.Sprint("i", i), "common-base", fmt.Sprint("top", i))
		},
	} {
		for _, parallel := range []int{1, 12, 36} {
			for variant := range 8 {
				zones, interleaved, cpu := 1+variant&2, variant&1 == 1, []int64{250, 500}[variant/4]
				f := newFarm(t, 3, zones)
				var specs []func(*task.Spec)
				for i := range 9 {
					specs = append(specs, imageNumber(f, i))
				}
				want := 9
				if int64(parallel)*cpu > 12_000 { // the nodes are full, so a task takes the first free place
					want = map[bool]int{false: 13, true: 18}[interleaved]
				}
				if got := f.downloadsOfNine(specs, interleaved, parallel, cpu); got > want {
					t.Errorf("%s, %d zones, %d tasks of %d mCPU at once, interleaved %v: got %d downloads, want at most %d",
						kind, zones, parallel, cpu, interleaved, got, want)
				}
			}
		}
	}
}

func TestAPopularImageSpreads(t *testing.T) {
	f := newFarm(t, 3, 1)
	f.has("n2", "img")
	for range 16 {
		f.want("n2", f.next(image("img")))
	}
	for range 44 {
		f.has(f.run(f.next(image("img"))), "img")
	}
	f.wantAttempts(20, 20, 20)
}

func TestAPopularImageReachesEveryZone(t *testing.T) {
	f := newFarm(t, 3, 3)
	for range 27 {
		f.run(f.next())
	}
	f.wantAttempts(9, 9, 9)
}

func TestOnlyASmallBatchStaysInOneZone(t *testing.T) {
	for items, want := range map[int][]int{8: {8, 0, 0}, 9: {3, 3, 3}} {
		f := newFarm(t, 3, 3)
		template := f.next()
		template.ID = task.ID(fmt.Sprintf("%0*d", state.BatchIDLength, 1))
		f.all(state.StoreBatch{ID: template.ID, Begin: &state.Batch{Template: template, Items: items, Parallel: items, PieceCount: 1}, Pieces: []state.Piece{{}}},
			state.StartItems{Batch: template.ID, Items: make([]state.StartedItem, items)})
		f.after(0)
		f.wantAttempts(want...)
	}
}

func TestAZoneWithAllImagesDoesNotGetAllTasks(t *testing.T) {
	f := newFarm(t, 4, 2)
	for i := range 40 {
		ref := fmt.Sprint("i", i)
		f.has("n0", ref)
		f.has("n2", ref)
		f.run(f.next(image(ref)))
	}
	f.wantAttempts(14, 6, 14, 6)
}

func TestATaskThatMustNotPullStaysWithItsImage(t *testing.T) {
	f := newFarm(t, 3, 3)
	f.has("n2", "img")
	for range 40 {
		f.want("n2", f.next(image("img"), func(s *task.Spec) { s.Pull = task.PullNever }))
	}
}

func TestHowLongADownloadCounts(t *testing.T) {
	for name, tt := range map[string]struct {
		then func(f *farm, first task.ID)
		want task.NodeID
	}{
		"while it lasts": {func(f *farm, _ task.ID) { f.after(time.Hour); f.after(time.Hour) }, "n1"},
		"for a new leader": {func(f *farm, _ task.ID) {
			f.planner = place.NewPlanner(f.sn(), place.Hints{})
			f.planner.SetHints(f.hints)
		}, "n1"},
		"until the report is due": {func(f *farm, id task.ID) { f.fail(id, task.Exited); f.after(time.Second); f.after(10 * time.Second) }, "n1"},
		"not after that":          {func(f *farm, id task.ID) { f.fail(id, task.Exited); f.after(time.Second); f.after(time.Minute) }, "n0"},
		"not after a failure":     {func(f *farm, id task.ID) { f.fail(id, task.ImageInvalid); f.after(time.Second) }, "n0"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFarm(t, 2, 2)
			tt.then(f, f.want("n1", f.next(zones("z1"))))
			f.want(tt.want, f.next())
		})
	}
}

func TestAnEditedImageGoesToTheMostBytesOfItsLayers(t *testing.T) {
	f := newFarm(t, 4, 3)
	f.has("n1", task.StoredLayerRef("ann", "a"), task.StoredLayerRef("ann", "b"))
	f.has("n2", task.StoredLayerRef("ann", "large"))
	f.has("n3", task.StoredLayerRef("ann", "large"), task.StoredLayerRef("ann", "a"), task.StoredLayerRef("ann", "old"))
	f.want("n3", f.next(f.push("app", "large", "a", "b", "new")))
}

func TestImagesWithOneBaseShareItsDownloadButSpread(t *testing.T) {
	stored, pulled := newFarm(t, 3, 1), newFarm(t, 3, 1)
	for i, node := range []task.NodeID{"n0", "n0", "n0", "n1", "n1", "n1", "n2"} {
		stored.want(node, stored.next(stored.push(fmt.Sprint("i", i), "base", fmt.Sprint("top", i))))
		pulled.want(node, pulled.next(image(fmt.Sprint("host:5000/app:", i))))
	}
}

func TestForksStayNearTheirOriginalUntilTheyAreMany(t *testing.T) {
	f := newFarm(t, 2, 1)
	f.put("original", "n1")
	f.push("files", "base", "changes")
	for range 16 {
		fork := f.next(func(s *task.Spec) { *s = s.FromSaved("files", "linux/amd64") })
		fork.ForkOf = "original"
		f.run(fork)
	}
	f.wantAttempts(1, 16)
}

func TestPlacementShowsNothingOfAnotherOwnersImages(t *testing.T) {
	f := newFarm(t, 2, 2)
	theirs := f.next(image("private:1"), zones("z1"))
	theirs.Owner = "bob"
	f.want("n1", theirs)
	f.fail(f.want("n0", f.next(image("private:2"))), task.Exited)
	f.fail(f.want("n0", f.next(image("private:1"))), task.Exited)

	same := f.next(f.push("app", "anns"))
	f.has("n1", same.Spec.PinnedImage(), task.StoredLayerRef("bob", "anns"))
	f.want("n0", same)
}

func TestAStoredImageIsFoundOnAnAgentThatReportsNoLayers(t *testing.T) {
	f := newFarm(t, 2, 1)
	first := f.next(f.push("app", "base"))
	f.has("n1", first.Spec.PinnedImage())
	f.want("n1", first)
}

func TestTasksUseManyHoldersEvenlyAtABoundedCost(t *testing.T) {
	f := newFarm(t, 1000, 3)
	holders := slices.Sorted(maps.Keys(f.reports))[500:]
	for _, id := range holders {
		f.has(id, "img")
	}
	for range 1000 {
		if n := f.sn().Node(f.run(f.next(image("img")))); !slices.Contains(holders, n.ID) || n.Attempts > 4 {
			t.Fatalf("got %s with %d attempts, want a holder with at most 4", n.ID, n.Attempts)
		}
	}
	if each := f.planner.Steps() / 1000; each > 120 {
		t.Errorf("got %d steps for each task, want at most 120", each)
	}
}
