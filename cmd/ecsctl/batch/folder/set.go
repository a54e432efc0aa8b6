package folder

import (
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/text/unicode/norm"

	"ecs/cmd/ecsctl/batch/pattern"
)

// Set is the folders of one command. It is not safe for concurrent use.
type Set struct {
	// Describe names the item with an index in messages.
	Describe func(index int) string
	// Replace deletes the results of other runs, and Keep accepts them. Otherwise they are an error.
	Replace, Keep bool
	// Inputs yields the local files and directories that a new batch reads, and whether each is sent only after Begin.
	Inputs iter.Seq2[string, bool]

	run   Run
	batch string // the one whose results are copied
	key   string // its idempotency key
	mixed string // the first file that an earlier run of an item has left among its new ones

	inputs map[string]bool // Inputs by their real paths; nil until they are needed

	folders []folder
	workdir string
	// owners has the item to which each place belongs. inside has up to two of the items that have places below
	// each directory, which is enough to find one that is not a given item.
	owners map[string]int
	inside map[string][]int
}

// NewSet returns the folders for the LOCAL of each --output.
func NewSet(locals []string) *Set {
	s := &Set{owners: make(map[string]int), inside: make(map[string][]int), Describe: func(index int) string { return fmt.Sprint("item ", index) }}
	s.workdir, _ = os.Getwd() // without it, relative paths are still compared with each other
	for _, local := range locals {
		s.folders = append(s.folders, parse(local))
	}
	return s
}

// Names returns the columns after which results are named, and "" for the line. There are none if all are numbered.
func (s *Set) Names() (names []string) {
	for _, f := range s.folders {
		names = append(names, f.names...)
	}
	return names
}

// DropColumns is for an input without columns. A folder such as run-{1} is then a directory of that name, with
// numbered results. It returns these folders.
func (s *Set) DropColumns() (literal []string) {
	for i, f := range s.folders {
		if len(f.names) > 0 && !slices.Contains(f.names, "") {
			s.folders[i], literal = folder{local: f.local, base: f.local}, append(literal, f.local)
		}
	}
	return literal
}

// Create makes the directories, and returns an error if nothing can be written there.
func (s *Set) Create() error {
	for _, f := range s.folders {
		if err := f.create(); err != nil {
			return fmt.Errorf("--output needs a directory that you may write to: %w", err)
		}
	}
	return nil
}

// Places returns where the files of an item go, for each folder, and reserves these places. It may be
// called again for the same item.
func (s *Set) Places(index int, v pattern.Values) (places []string, err error) {
	named := len(s.Names()) > 0 // numbers can't collide, so they need no memory
	for _, f := range s.folders {
		place, err := f.place(index, v)
		if err == nil && named {
			err = s.reserve(index, place)
		}
		if err == nil {
			err = f.checkWay(place)
		}
		if err != nil {
			return nil, fmt.Errorf("--output for %s: %w", s.Describe(index), err)
		}
		places = append(places, place)
	}
	return places, nil
}

// keyOf returns the spelling of a place in owners and inside.
func (s *Set) keyOf(place string) string {
	key := filepath.Clean(place)
	if len(s.folders) > 1 && !filepath.IsAbs(key) { // two folders may spell one directory differently
		key = filepath.Join(s.workdir, key)
	}
	if runtime.GOOS != "linux" { // the usual file systems there ignore these differences
		key = strings.ToLower(norm.NFC.String(key))
	}
	return key
}

func (s *Set) reserve(index int, place string) error {
	key := s.keyOf(place)
	if other, taken := s.owners[key]; taken && other != index {
		return fmt.Errorf("%s has the same name, %s: %s", s.Describe(other), place, otherNames)
	}
	for _, other := range s.inside[key] {
		if other != index {
			return fmt.Errorf("the results of %s would lie inside %s: %s", s.Describe(other), place, otherNames)
		}
	}
	var above []string
	for dir := filepath.Dir(key); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if other, taken := s.owners[dir]; taken && other != index {
			return fmt.Errorf("%s would lie inside the results of %s: %s", place, s.Describe(other), otherNames)
		}
		above = append(above, dir)
	}
	s.owners[key] = index
	for _, dir := range above {
		if known := s.inside[dir]; len(known) < 2 && !slices.Contains(known, index) {
			s.inside[dir] = append(known, index)
		}
	}
	return nil
}
