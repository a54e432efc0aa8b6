package hostlist

import (
	"iter"
	"slices"
	"strings"
)

// FirstUncovered returns the first entry of a list that a ceiling does not cover, or "". Both are in their stored spelling.
// It agrees with List.Covers, but is quick enough for applying the log even if both lists are full, because it
// parses and compares only those entries of the ceiling that can matter.
func FirstUncovered(ceiling, list []string) string {
	if len(list) == 0 {
		return ""
	}
	x := newIndex(ceiling)
	var candidates List
	for _, text := range list {
		if host, _, _ := strings.Cut(text, ":"); host != Everything && slices.Contains(x.texts[keyOf(host)], text) {
			continue
		}
		e, err := ParseEntry(text)
		if err != nil {
			return text
		}
		candidates = candidates[:0]
		for key := range e.widerKeys() {
			candidates = append(candidates, x.entries(key)...)
		}
		if !candidates.Covers(e) {
			return text
		}
	}
	return ""
}

// index finds the entries of a stored list by the keys of their hosts.
type index struct {
	texts  map[string][]string
	parsed map[string]List // those that were needed
	// longest is the length of the longest key. It saves most lookups for a name with many labels.
	longest int
}

func newIndex(texts []string) index {
	x := index{texts: make(map[string][]string, len(texts)), parsed: map[string]List{}}
	for _, text := range texts {
		host, _, _ := strings.Cut(text, ":")
		x.texts[keyOf(host)] = append(x.texts[keyOf(host)], text)
		x.longest = max(x.longest, len(keyOf(host)))
	}
	return x
}

func (x index) entries(key string) List {
	if len(key) > x.longest || x.texts[key] == nil {
		return nil
	}
	if x.parsed[key] == nil {
		x.parsed[key] = Stored(x.texts[key])
	}
	return x.parsed[key]
}

// keyOf returns the host of an entry without its star, so that the key of a wildcard is a suffix of its names.
// Exceptions have the key of the entry *, which they narrow.
func keyOf(host string) string {
	if strings.HasPrefix(host, "!") {
		return ""
	}
	return strings.TrimPrefix(host, Everything)
}

// widerKeys iterates over the keys of all entries that stand for at least the hosts of e.
func (e Entry) widerKeys() iter.Seq[string] {
	return func(yield func(string) bool) {
		for i, c := range e.name {
			if (i == 0 || c == '.') && !yield(e.name[i:]) {
				return
			}
		}
		for bits := e.subnet.Bits(); bits >= 0; bits-- {
			wider, _ := e.subnet.Addr().Prefix(bits) // the address has at least that many bits
			if !yield(Entry{kind: subnet, subnet: wider}.String()) {
				return
			}
		}
		yield("")
	}
}
