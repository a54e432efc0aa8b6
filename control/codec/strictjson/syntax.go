package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// position returns the line and column of a byte of the body, as an editor counts them.
func position(body []byte, offset int) string {
	before := body[:offset]
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	return fmt.Sprintf("line %d, column %d", 1+bytes.Count(before, []byte("\n")), 1+utf8.RuneCount(line))
}

// syntaxFault says where the first syntax error of a body is, and what is wrong there. It
// quotes nothing of the body, because the error may be in the middle of a password.
func syntaxFault(body []byte) string {
	// The offsets in the errors of json.Decoder do not count from the start of the body.
	var syntax *json.SyntaxError
	if err := json.Unmarshal(body, new(json.RawMessage)); !errors.As(err, &syntax) || syntax.Offset < 1 {
		return "invalid JSON"
	}
	at := int(syntax.Offset) - 1
	return fmt.Sprintf("invalid JSON at %s: %s", position(body, at), mistake(body[:at], body[at:], syntax.Error()))
}

// mistake explains the syntax error at the start of rest. said is the message of encoding/json.
func mistake(before, rest []byte, said string) string {
	switch {
	case strings.HasSuffix(said, "in string literal"):
		return `a string can't contain a line break or another control character: write \n or \t, or add the closing quote`
	case strings.HasSuffix(said, "escape code"), strings.HasSuffix(said, "character escape"):
		return `this is not a valid escape: write a backslash as \\`
	case strings.Contains(said, "numeric literal"):
		return "this is not a valid number"
	case (rest[0] == '}' || rest[0] == ']') && bytes.HasSuffix(bytes.TrimSpace(before), []byte(",")):
		return "remove the comma before the closing bracket"
	case bytes.HasPrefix(rest, []byte("//")), bytes.HasPrefix(rest, []byte("/*")), rest[0] == '#':
		return "JSON has no comments"
	case bytes.HasPrefix(rest, []byte("```")):
		return "remove the code fence of Markdown"
	case bytes.HasPrefix(rest, []byte("\u00a0")):
		return "replace the no-break space with an ordinary one"
	case strings.HasSuffix(said, "after top-level value"):
		return "there is data after the end of the document"
	case strings.HasSuffix(said, "object key string"):
		return "expected a name in straight double quotes"
	case strings.HasSuffix(said, "after object key"):
		return "expected a colon after the name"
	case strings.HasSuffix(said, "key:value pair"):
		return "expected a comma or }"
	case strings.HasSuffix(said, "array element"):
		return "expected a comma or ]"
	}
	return "expected a string in straight double quotes, a number, true, false, null, an array or an object"
}
