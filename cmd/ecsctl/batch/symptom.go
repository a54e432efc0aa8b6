package batch

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"ecs/internal/lazy"
)

// maxInputs is how many cells, and how many arguments, of an item are looked for in its messages.
const maxInputs = 32

// symptom is what went wrong with an item, in a form that can be compared with other items.
type symptom struct {
	ending  string // the outcome or the exit code
	message string
	// inputs are the values that the item has of its own. They are in the same order for all items of a batch.
	inputs []string
}

// incidental matches times of day and memory addresses, which differ between two runs of the same item.
var incidental = lazy.Regexp(`\d\d:\d\d:\d\d([.,]\d+)?|0x[0-9a-f]{9,}`)

func symptomOf(it *item) symptom {
	inputs := append([]string{it.Name, it.Task, strconv.Itoa(it.OriginalIndex)}, atMost(it.Args, maxInputs)...)
	for _, column := range atMost(slices.Sorted(maps.Keys(it.Cells)), maxInputs) {
		inputs = append(inputs, it.Cells[column])
	}
	for i, input := range inputs {
		inputs[i] = incidental().ReplaceAllString(input[:min(len(input), endBytes)], "")
	}
	reason, _, _ := strings.Cut(it.Reason, " (on node") // the same mistake shows on many nodes
	message := strings.Join(slices.Concat([]string{reason}, it.lastWords(), atMost(it.missing, maxLines)), "\n")
	return symptom{ending(it.BatchResult), incidental().ReplaceAllString(message, ""), inputs}
}

// equals reports whether two items have ended alike, with messages that differ only where each has its own input.
// Removing the input from each message would not do, because the input "1" is also a part of "line 1".
func (a symptom) equals(b symptom) bool {
	if a.ending != b.ending {
		return false
	}
	for a.message != b.message {
		same := commonPrefix(a.message, b.message)
		endA, endB := 0, 0
		for i := range min(len(a.inputs), len(b.inputs)) {
			inA, inB := a.inputs[i], b.inputs[i]
			at, found := differAt(a.message, b.message, inA, inB, same)
			if found && 2*at+len(inA)+len(inB) > endA+endB { // of several inputs that fit, the longest explains the most
				endA, endB = at+len(inA), at+len(inB)
			}
		}
		if endA+endB == 0 {
			return false
		}
		a.message, b.message = a.message[endA:], b.message[endB:]
	}
	return true
}

// differAt looks for an offset at which each of two messages has its own input, and which explains why only their
// first same bytes are equal.
func differAt(a, b, inA, inB string, same int) (at int, found bool) {
	if inA == inB {
		return 0, false
	}
	shared := commonPrefix(inA, inB)
	earliest := same - shared
	if shared == min(len(inA), len(inB)) { // what follows the shorter input may look like the rest of the longer one
		earliest = same - max(len(inA), len(inB))
	}
	for at = same - shared; at >= max(0, earliest); at-- {
		if standsAt(a, inA, at) && standsAt(b, inB, at) {
			return at, true
		}
	}
	return 0, false
}

// standsAt reports whether a message has an input at an offset. Some digits of a longer number do not count.
func standsAt(message, input string, at int) bool {
	return strings.HasPrefix(message[at:], input) && !withinNumber(message, at) && !withinNumber(message, at+len(input))
}

// withinNumber reports whether there are digits on both sides of an offset.
func withinNumber(text string, at int) bool {
	return at > 0 && at < len(text) && strings.Trim(text[at-1:at+1], "0123456789") == ""
}

func commonPrefix(a, b string) (n int) {
	for n < len(a) && n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// atMost returns the first n elements of a list, or all of a shorter one.
func atMost[T any](list []T, n int) []T { return list[:min(len(list), n)] }
