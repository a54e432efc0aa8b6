package tree_test

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ecs/control/state/tree"
	"ecs/internal/wait"
)

func TestPublishedIndexesKeepTheirEntries(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	index, model := tree.NewIndex(2, cmp.Less[int]), map[int]bool{}
	versions := map[tree.Sorted[int]][]int{index.Publish(): nil}
	for range 500 {
		if n := random.IntN(60); random.IntN(3) > 0 {
			index.Insert(n)
			model[n] = true
		} else {
			index.Remove(n)
			delete(model, n)
		}
		published := index.Publish()
		if _, old := versions[published]; old || published != index.Publish() {
			t.Fatal("Publish must return a new tree after a change, and the same tree without one")
		}
		versions[published] = slices.Sorted(maps.Keys(model))
	}
	for published, want := range versions {
		if got := slices.Collect(published.Scan); !slices.Equal(got, want) {
			t.Fatalf("a published index has %v, want %v", got, want)
		}
		for key := range 61 {
			at, _ := slices.BinarySearch(want, key)
			if got, found := published.Ceiling(key); found != (at < len(want)) || found && got != want[at] {
				t.Fatalf("Ceiling(%d) of %v = %d, %v", key, want, got, found)
			}
		}
	}
}

func TestRadixIteratesLikeASortedList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	// Many of these keys are prefixes of others.
	someKey := func() string { return strconv.FormatInt(random.Int64N(40), 3) }
	radix, model := tree.NewRadix[string](), map[string]bool{}
	for range 500 {
		for _, start := range []string{"", someKey()} {
			var from []string
			for key := range radix.From([]byte(start)) {
				from = append(from, string(key))
			}
			want := slices.DeleteFunc(slices.Sorted(maps.Keys(model)), func(key string) bool { return key < start })
			if !slices.Equal(from, want) {
				t.Fatalf("From(%q) = %v, want %v", start, from, want)
			}
			want = slices.DeleteFunc(want, func(key string) bool { return !strings.HasPrefix(key, start) })
			if got := slices.Collect(radix.Values([]byte(start))); !slices.Equal(got, want) {
				t.Fatalf("Values(%q) = %v, want %v", start, got, want)
			}
		}
		if key := someKey(); random.IntN(2) == 0 {
			radix, model[key] = radix.With([]byte(key), key), true
		} else {
			radix = radix.Without([]byte(key))
			delete(model, key)
		}
	}
}

func TestOnlyNotifyWakesWatchers(t *testing.T) {
	before := tree.NewRadix[string]().With([]byte("a"), "old").With([]byte("b"), "other")
	if before.Txn().Commit() != before {
		t.Error("a transaction without changes made a new tree")
	}
	_, changed := before.Watch([]byte("a"))
	_, unchanged := before.Watch([]byte("b"))
	txn := before.Txn()
	txn.Insert([]byte("a"), "new")
	if got, _ := txn.Commit().Get([]byte("a")); got != "new" || wait.IsClosed(changed) {
		t.Errorf("after Commit the value is %q, and closed(watch) = %v; want new and false", got, wait.IsClosed(changed))
	}
	txn.Notify()
	if !wait.IsClosed(changed) || wait.IsClosed(unchanged) {
		t.Error("Notify must wake the watcher of the changed key, and not that of the other")
	}
}
