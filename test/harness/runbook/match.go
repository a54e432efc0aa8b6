package runbook

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"
)

// Names are the words on a page that stand for others here: the examples' addresses, ids and
// tokens. Match adds those that it meets.
type Names map[string]string

// In replaces the names in a text of the page by what they stand for.
func (n Names) In(text string) string {
	longest := make([]string, 0, len(n))
	for name := range n {
		longest = append(longest, name)
	}
	slices.SortFunc(longest, func(a, b string) int { return cmp.Or(len(b)-len(a), strings.Compare(a, b)) })
	pairs := make([]string, 0, 2*len(n))
	for _, name := range longest {
		pairs = append(pairs, name, n[name])
	}
	return strings.NewReplacer(pairs...).Replace(text)
}

// Match compares what a command prints with what its page says. It is as tolerant as a
// reader who knows that his cluster is another one:
//
//   - The width of columns and empty lines do not matter.
//   - `...` stands for any lines if it is alone in one, otherwise for any words. A word with
//     `...` stands for any that begins with the same letters, or for any id.
//   - A number stands for any number, a size or a duration for any other, and an id (12 or more
//     hexadecimal digits, or a ULID) for any id. The name of a machine, such as m1, stands only for itself.
//   - Any control node may lead: in a table, `leader` and `yes` are the same.
//
// From then on an id, and a word with `...`, stand for what was printed in their place: a
// command on the page can have what an earlier one has printed.
func Match(prints []string, printed string, names Names) error {
	want, got := lines(strings.Join(prints, "\n")), lines(printed)
	met := Names{}
	missing, ok := glob(want, got, func(want, got []string) bool {
		here := Names{}
		_, ok := glob(want, got, func(want, got string) bool { return matchWord(want, got, names, here) },
			func(word string) bool { return word == rest })
		if ok {
			maps.Copy(met, here)
		}
		return ok
	}, func(line []string) bool { return len(line) == 1 && line[0] == rest })
	switch printed = strings.TrimRight(printed, "\n"); {
	case !ok && missing < len(want):
		return fmt.Errorf("it does not print %q. It prints:\n%s", strings.Join(want[missing], " "), printed)
	case !ok:
		return fmt.Errorf("it prints more than the page says:\n%s", printed)
	}
	maps.Copy(names, met)
	return nil
}

// lines splits text into lines of words, without empty ones.
func lines(text string) (all [][]string) {
	for line := range strings.Lines(text) {
		if words := strings.Fields(line); len(words) > 0 {
			all = append(all, words)
		}
	}
	return all
}

const rest = "..."

// glob compares a list with a pattern, in which some elements stand for any number of others.
// If they do not match, missing is the furthest part of the pattern that was looked for. After a
// failure the last such element takes one element more, so the time is at most quadratic.
func glob[T any](pattern, list []T, same func(pattern, element T) bool, some func(T) bool) (missing int, ok bool) {
	p, l, star, from := 0, 0, -1, 0
	for l < len(list) {
		switch {
		case p < len(pattern) && some(pattern[p]):
			star, from = p, l
			p++
		case p < len(pattern) && same(pattern[p], list[l]):
			p, l = p+1, l+1
		case star < 0:
			return max(missing, p), false
		default:
			missing = max(missing, p)
			from++
			p, l = star+1, from
		}
	}
	for p < len(pattern) && some(pattern[p]) {
		p++
	}
	return max(missing, p), p == len(pattern)
}

// matchWord compares two words and remembers what a name stands for.
func matchWord(want, got string, names, met Names) bool {
	if before, _, cut := strings.Cut(want, rest); cut {
		if !strings.HasPrefix(got, stem(names.In(before))) {
			return false
		}
		met[want] = got
		return true
	}
	if kind(names.In(want)) != kind(got) {
		return false
	}
	for i, id := range ids.FindAllString(want, -1) { // words of the same kind have as many
		met[id] = ids.FindAllString(got, -1)[i]
	}
	return true
}

// stem returns the beginning of a shortened word that every cluster has: nothing of an id,
// otherwise what is before the first digit.
func stem(before string) string {
	if fragment.MatchString(before) {
		return ""
	}
	return before[:len(before)-len(strings.TrimLeftFunc(before, func(r rune) bool { return !unicode.IsDigit(r) }))]
}

var (
	fragment = regexp.MustCompile(`^[0-9a-f]*$`)
	machine  = regexp.MustCompile(`^m\d$`)
	ids      = regexp.MustCompile(`\b(?:[0-9a-f]{12,}|(?i:01[0-9a-z]{24}))\b`)
)

// kinds are the parts of words that differ from cluster to cluster, in the order in which they
// are recognised.
var kinds = []struct {
	pattern *regexp.Regexp
	name    string
}{
	{ids, "ID"},
	{regexp.MustCompile(`\b(?:bytes|KiB|MiB|GiB|TiB)\b`), "SIZE"},
	{regexp.MustCompile(`(?:\d+(?:\.\d+)?(?:h|ms|µs|m|s|d))+\b`), "TIME"},
	{regexp.MustCompile(`\d+(?:[.,]\d+)*`), "0"},
}

// kind returns the same text for words that may stand for each other.
func kind(word string) string {
	if word == "leader" {
		return "yes"
	}
	if machine.MatchString(word) {
		return word
	}
	for _, k := range kinds {
		word = k.pattern.ReplaceAllString(word, k.name)
	}
	return word
}
