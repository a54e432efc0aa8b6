package text

import (
	"bytes"
	"encoding/json"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

// ASCIIJSON returns a writer that passes JSON on with every character beyond ASCII as an escape sequence. Each write must
// consist of whole characters.
//
// It is for streams with one document on each line. Python's splitlines, and so httpx, also ends a line at U+0085, U+2028
// and U+2029. A client that decodes the stream as Latin-1 even finds U+0085 in letters such as Å.
func ASCIIJSON(w io.Writer) io.Writer { return asciiJSON{w} }

type asciiJSON struct{ to io.Writer }

// escapedPiece limits the copy that asciiJSON makes of a large document.
const escapedPiece = 32 << 10

// Write implements io.Writer.
func (a asciiJSON) Write(p []byte) (written int, err error) {
	plain := 0
	for plain < len(p) && p[plain] < utf8.RuneSelf {
		plain++
	}
	if plain == len(p) {
		return a.to.Write(p)
	}
	var escaped []byte
	for read := 0; read < len(p); {
		c, size := utf8.DecodeRune(p[read:])
		escaped = appendEscaped(escaped, c)
		if read += size; len(escaped) >= escapedPiece || read == len(p) {
			if _, err := a.to.Write(escaped); err != nil {
				return written, err
			}
			escaped, written = escaped[:0], read
		}
	}
	return written, nil
}

func appendEscaped(to []byte, c rune) []byte {
	const digits = "0123456789abcdef"
	switch {
	case c < utf8.RuneSelf:
		return append(to, byte(c))
	case c > 0xffff:
		high, low := utf16.EncodeRune(c)
		return appendEscaped(appendEscaped(to, high), low)
	}
	return append(to, '\\', 'u', digits[c>>12], digits[c>>8&0xf], digits[c>>4&0xf], digits[c&0xf])
}

// ReadableJSON is like ASCIIJSON for lines that people read too. It escapes only U+0085, which is the one end of a line that
// encoding/json leaves as it is.
func ReadableJSON(w io.Writer) io.Writer { return readableJSON{w} }

type readableJSON struct{ to io.Writer }

// Write implements io.Writer.
func (r readableJSON) Write(p []byte) (int, error) {
	if _, err := r.to.Write(bytes.ReplaceAll(p, []byte("\u0085"), []byte(`\u0085`))); err != nil {
		return 0, err
	}
	return len(p), nil
}

// OfJSON returns the text of a JSON string, "" for null or nothing, and any other valid value as it is spelled.
func OfJSON(value json.RawMessage) (s string) {
	if json.Unmarshal(value, &s) == nil {
		return s
	}
	var compact bytes.Buffer
	_ = json.Compact(&compact, value) // it writes nothing if it fails
	return compact.String()
}
