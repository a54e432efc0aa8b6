// Package textfile reads text files as editors save them, and keeps their secrets out of errors.
package textfile

import (
	"bytes"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns the text of a file in UTF-8. Editors on Windows write a byte-order mark, which tells
// UTF-8 from UTF-16 and is removed. Older encodings have no such mark, so they give an error that names
// the line.
func Decode(file []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), file)
	if err != nil {
		return nil, fmt.Errorf("decode the text: %w", err)
	}
	if err := CheckUTF8(text, 1); err != nil {
		return nil, err
	}
	return text, nil
}

// NewReader is Decode for a file that is read piece by piece. The caller checks what it gets with CheckUTF8.
func NewReader(file io.Reader) io.Reader {
	return transform.NewReader(file, unicode.BOMOverride(transform.Nop))
}

// CheckUTF8 returns an error that names the line of the first byte that is not UTF-8. The text
// begins in the line with the given number.
func CheckUTF8(text []byte, line int) error {
	if utf8.Valid(text) {
		return nil
	}
	at := 0
	for {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size <= 1 {
			break
		}
		at += size
	}
	return fmt.Errorf("line %d has the byte 0x%02x, which is not UTF-8: the file is probably saved in Latin-1 or Windows-1252; save it as UTF-8",
		line+bytes.Count(text[:at], []byte("\n")), text[at])
}
