package strictjson

import (
	"bytes"
	"encoding/json"
	"io"
)

// tokens is the part of json.Decoder that decoder uses.
type tokens interface {
	Token() (json.Token, error)
	More() bool
	InputOffset() int64
}

// tokensOf returns the tokens of a body. json.Decoder is slow and allocates a lot to find
// the end of each token. So it is only used for invalid bodies, because it can tell where
// the fault is.
func tokensOf(body []byte) tokens {
	if json.Valid(body) {
		return &validTokens{body: body}
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	return d
}

// validTokens returns the tokens of valid JSON like a json.Decoder with UseNumber.
type validTokens struct {
	body []byte
	next int
}

// InputOffset returns the end of the last token, or a position after it and before the
// next.
func (s *validTokens) InputOffset() int64 { return int64(s.next) }

// More reports whether the current array or object has more elements.
func (s *validTokens) More() bool {
	s.skip()
	return s.next < len(s.body) && s.body[s.next] != ']' && s.body[s.next] != '}'
}

// skip skips white space, commas and colons.
func (s *validTokens) skip() {
	for s.next < len(s.body) && separates(s.body[s.next]) {
		s.next++
	}
}

func separates(c byte) bool {
	return c == ',' || c == ':' || c == ' ' || c == '\n' || c == '\t' || c == '\r'
}

// Token returns the next token. The only error is io.EOF.
func (s *validTokens) Token() (json.Token, error) {
	s.skip()
	if s.next == len(s.body) {
		return nil, io.EOF
	}
	start := s.next
	s.next++
	switch c := s.body[start]; c {
	case '{', '}', '[', ']':
		return json.Delim(c), nil
	case '"':
		return s.text(start)
	}
	for s.next < len(s.body) && !separates(s.body[s.next]) && s.body[s.next] != ']' && s.body[s.next] != '}' {
		s.next++
	}
	switch word := string(s.body[start:s.next]); word {
	case "null":
		return nil, nil
	case "true", "false":
		return word == "true", nil
	default:
		return json.Number(word), nil
	}
}

// text reads the string whose opening quote is at start.
func (s *validTokens) text(start int) (json.Token, error) {
	escapes := false
	for ; s.body[s.next] != '"'; s.next++ {
		if s.body[s.next] == '\\' {
			escapes = true
			s.next++ // the escaped character may be a quote
		}
	}
	s.next++
	if !escapes {
		return string(s.body[start+1 : s.next-1]), nil
	}
	var text string
	err := json.Unmarshal(s.body[start:s.next], &text)
	return text, err
}
