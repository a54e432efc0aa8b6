// Package text makes text printable, cuts it between characters, and finds the name that somebody probably meant.
// It is a part of ecs-init, which must stay small, so whatever needs large imports belongs in package textfile.
package text

import "unicode/utf8"

// PartialStart returns how many bytes at the beginning of data can be the rest of a character that was cut.
func PartialStart(data []byte) int {
	for n, b := range data {
		if utf8.RuneStart(b) {
			return n
		}
		if n == utf8.UTFMax-1 {
			return 0
		}
	}
	return len(data)
}

// PartialEnd returns the length of the incomplete character at the end of data, or 0.
func PartialEnd(data []byte) int {
	for n := 1; n < utf8.UTFMax && n <= len(data); n++ {
		last := data[len(data)-n:]
		if utf8.RuneStart(last[0]) {
			if utf8.FullRune(last) {
				return 0
			}
			return n
		}
	}
	return 0
}

// Whole returns the range of the whole characters in a piece of text that may have been cut at both
// ends. If the piece is no such text, the range is all of it.
func Whole(piece []byte) (from, to int) {
	from, to = PartialStart(piece), len(piece)-PartialEnd(piece)
	if !utf8.Valid(piece[from:to]) {
		return 0, len(piece)
	}
	return from, to
}
