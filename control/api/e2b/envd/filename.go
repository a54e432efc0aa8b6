package envd

import (
	"mime"
	"net/url"
	"regexp"
	"strings"
)

// Multipart encoders escape file names in different ways, and can be told apart only by their boundary strings. None of
// them escapes the percent sign, so fileName decodes only the sequences that the detected encoder produces.
var (
	// JavaScript's FormData and curl follow the HTML standard, in which a backslash is an ordinary character.
	// Their boundaries begin with a dash.
	htmlDisposition = regexp.MustCompile(`^form-data; name="file"; filename="([^"]*)"$`)
	htmlEscape      = regexp.MustCompile(`%(22|0A|0D)`)
	// Python's httpx doubles a backslash as MIME does, and escapes all control characters but ESC.
	httpxBoundary = regexp.MustCompile(`^[0-9a-f]{32}$`)
	httpxEscape   = regexp.MustCompile(`%(22|0[1-9A-F]|1[0-9AC-F])`)
)

// fileName returns the file name in the Content-Disposition of a part, with its directories. ok is false unless
// the part has the name "file".
func fileName(disposition, boundary string) (name string, ok bool) {
	if found := htmlDisposition.FindStringSubmatch(disposition); found != nil && strings.HasPrefix(boundary, "-") {
		return unescape(found[1], htmlEscape), true
	}
	_, params, _ := mime.ParseMediaType(disposition)
	if name = params["filename"]; httpxBoundary.MatchString(boundary) {
		name = unescape(name, httpxEscape)
	}
	return name, params["name"] == "file"
}

func unescape(name string, escapes *regexp.Regexp) string {
	return escapes.ReplaceAllStringFunc(name, func(escape string) string {
		character, _ := url.PathUnescape(escape) // the patterns match only valid ones
		return character
	})
}
