package resultcsv

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"ecs/proto/api"
)

// ReasonBytes is how much of the end of stderr a reason is taken from, and reasonLines is how many lines it has of that.
const (
	ReasonBytes = 1 << 10
	reasonLines = 3
)

// reasonOf says why an item has not succeeded, or what its row lacks. It is empty for a complete row of a success.
func reasonOf(r *api.BatchResult, stderr []byte, missing []string) string {
	if r.Succeeded() {
		return strings.Join(missing, "\n")
	}
	if r.Stderr != nil && r.Stderr.Tail != "" { // the stream was longer than what is kept
		stderr, _ = r.Stderr.TailContent()
	}
	end := strings.ToValidUTF8(string(stderr[max(0, len(stderr)-ReasonBytes):]), "")
	lines := strings.FieldsFunc(end, func(c rune) bool { return c == '\n' || c == '\r' })
	lines = slices.Concat([]string{cmp.Or(r.Reason, r.Signal)}, lines[max(0, len(lines)-reasonLines):])
	return cmp.Or(strings.TrimSpace(strings.Join(lines, "\n")), "see its exit code and its output")
}

// whyNoObject explains a stdout that is not one JSON object.
func whyNoObject(stdout []byte) string {
	stdout = bytes.TrimSpace(bytes.TrimPrefix(stdout, []byte("\ufeff")))
	syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(stdout, new(json.RawMessage)))
	if ok && bytes.HasPrefix(stdout, []byte("{")) {
		for _, word := range []string{"NaN", "Infinity"} {
			if bytes.HasPrefix(stdout[max(0, syntax.Offset-1):], []byte(word)) {
				return "its stdout has " + word + ", which JSON does not allow, so its fields are empty: " +
					"let the program print null instead, which is None in Python"
			}
		}
	}
	return "its stdout is not one JSON object, so its fields are empty: let the program print everything else on stderr"
}
