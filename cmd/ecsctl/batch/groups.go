package batch

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ecs/proto/api"
)

const (
	// maxGroups is more than maxListed, so that a frequent cause is found even if it appears late.
	maxGroups = 50
	// maxNamed is how many items of a group are named.
	maxNamed = 5
)

// groups counts items, and puts those with equal symptoms together. Its memory does not grow with their number.
type groups struct {
	count int
	all   []*group // from the oldest
}

// group is items with equal symptoms.
type group struct {
	symptom symptom
	count   int
	named   []namedItem // those that come first in the input

	// The remaining fields describe the first of them.
	text   string   // safe for a terminal
	task   api.Task // only its id and how it has ended
	stderr []byte   // its end
}

type namedItem struct {
	index int
	name  string
}

func (gs *groups) add(it *item) {
	gs.count++
	s := symptomOf(it)
	at := slices.IndexFunc(gs.all, func(g *group) bool { return g.symptom.equals(s) })
	if at < 0 {
		if len(gs.all) == maxGroups { // the earliest groups stay, and the smallest of the others makes room
			smallest := slices.MinFunc(gs.all[maxListed:], func(a, b *group) int { return a.count - b.count })
			gs.all = slices.DeleteFunc(gs.all, func(g *group) bool { return g == smallest })
		}
		at, gs.all = len(gs.all), append(gs.all, &group{symptom: s})
	}
	gs.all[at].add(it)
}

func (g *group) add(it *item) {
	g.count++
	at, _ := slices.BinarySearchFunc(g.named, it.Index, func(n namedItem, index int) int { return n.index - index })
	if at < maxNamed {
		g.named = atMost(slices.Insert(g.named, at, namedItem{it.Index, oneLine(it.name())}), maxNamed)
	}
	if at == 0 {
		g.text, g.stderr = describe(it), bytes.Clone(endOf(it.stderr))
		g.task = api.Task{ID: it.Task, Outcome: it.Outcome, ExitCode: it.ExitCode, Reason: it.Reason, RefusedHosts: it.RefusedHosts}
	}
}

// names lists the items of the group, without the first ones.
func (g *group) names(without int) string {
	var names []string
	for _, n := range g.named[without:] {
		names = append(names, n.name)
	}
	if g.count > len(g.named) {
		names = append(names, "...")
	}
	return strings.Join(names, ", ")
}

// listed returns the groups that the report shows, the largest first.
func (gs *groups) listed() []*group {
	return atMost(slices.SortedFunc(slices.Values(gs.all), func(a, b *group) int {
		return cmp.Or(b.count-a.count, a.named[0].index-b.named[0].index)
	}), maxListed)
}

// namesAll reports whether list names every item.
func (gs *groups) namesAll() bool {
	return len(gs.all) <= maxListed && !slices.ContainsFunc(gs.all, func(g *group) bool { return g.count > maxNamed })
}

// list returns the descriptions of the groups, each after a newline.
func (gs *groups) list() (text string) {
	left := gs.count
	for _, g := range gs.listed() {
		text += "\n" + g.text
		if left -= g.count; g.count > 1 {
			text += fmt.Sprintf("\n    the same for %d more: %s", g.count-1, g.names(1))
		}
	}
	if left > 0 {
		text += fmt.Sprintf("\n  and %d more", left)
	}
	return text
}
