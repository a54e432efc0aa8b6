package registry

import (
	"net/http"
	"strings"
)

// challenge is a server's request for authentication. The zero value means that there is none.
type challenge struct {
	// Exactly one of bearer and basic is true, unless there is no challenge.
	bearer, basic bool
	// realm is the URL of the token service. service and scope are parameters for that service.
	realm, service, scope string
}

// parseChallenge reads the WWW-Authenticate headers of a response. It prefers the scheme Bearer to Basic.
func parseChallenge(header http.Header) (c challenge) {
	inBearer := false
	text := strings.Join(header.Values("Www-Authenticate"), ",")
	for text != "" {
		text = strings.TrimLeft(text, ", \t")
		end := indexOrEnd(text, "=, \t")
		word := strings.ToLower(text[:end])
		rest, isParameter := strings.CutPrefix(strings.TrimLeft(text[end:], " \t"), "=")
		if !isParameter {
			// A word without a value begins a new challenge. Only the first one with the scheme Bearer counts.
			inBearer = word == "bearer" && c.realm == ""
			c.basic = c.basic || word == "basic"
			text = rest
			continue
		}
		var value string
		value, text = cutValue(strings.TrimLeft(rest, " \t"))
		switch {
		case inBearer && word == "realm":
			c.realm = value
		case inBearer && word == "service":
			c.service = value
		case inBearer && word == "scope":
			c.scope = value
		}
	}
	if c.realm == "" {
		return challenge{basic: c.basic}
	}
	c.bearer = true
	c.basic = false
	return c
}

// cutValue splits text after the value of a parameter. The value may be in double quotes.
func cutValue(text string) (value, rest string) {
	if !strings.HasPrefix(text, `"`) {
		end := indexOrEnd(text, ", \t")
		return text[:end], text[end:]
	}
	var unquoted strings.Builder
	for i := 1; i < len(text); i++ {
		if text[i] == '"' {
			return unquoted.String(), text[i+1:]
		}
		if text[i] == '\\' && i+1 < len(text) {
			i++
		}
		unquoted.WriteByte(text[i])
	}
	return unquoted.String(), ""
}

// indexOrEnd returns the index of the first of the characters in text, or the length of text if there is none.
func indexOrEnd(text, characters string) int {
	if i := strings.IndexAny(text, characters); i >= 0 {
		return i
	}
	return len(text)
}
