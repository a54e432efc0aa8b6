package secrets

import (
	"errors"
	"io"
	"strings"

	"ecs/control/api/e2b"
	"ecs/internal/task/secretform"
)

// These are E2B's limits on the metadata of one secret. All but the first are in bytes.
const maxEntries, maxKey, maxValue, maxMetadata = 32, 128, 1024, 8192

// change is the body of a request that stores a value.
type change struct {
	name, value string
	metadata    map[string]string // nil if the request has none
}

// parseChange parses the body that updates a secret, or one that also has a name. Its errors repeat neither the value
// nor the name, because a caller may have swapped them.
func parseChange(body io.Reader, named bool) (c change, err error) {
	known := map[string]any{"value": &c.value, "metadata": &c.metadata}
	if named {
		known["name"] = &c.name
	}
	if err := e2b.ParseMembers(body, known); err != nil {
		return c, err
	}
	if err := secretform.CheckValue(c.value); err != nil {
		return c, e2b.Invalid("the value of the secret %v", err)
	}
	size, fits := 0, len(c.metadata) <= maxEntries
	for key, value := range c.metadata {
		size, fits = size+len(key)+len(value), fits && len(key) <= maxKey && len(value) <= maxValue
	}
	if !fits || size > maxMetadata {
		return c, e2b.Invalid("the metadata of a secret can have %d entries and %d bytes, with at most %d bytes in a key and %d in a value",
			maxEntries, maxMetadata, maxKey, maxValue)
	}
	return c, nil
}

// parseNew parses the body that creates a secret, and returns the name in lower case.
func parseNew(body io.Reader) (change, error) {
	c, err := parseChange(body, true)
	if err != nil {
		return c, err
	}
	c.name = strings.TrimSpace(c.name)
	if err := secretform.CheckName(c.name); err != nil {
		return c, e2b.Invalid("the name of the secret %v", err)
	}
	if c.name = strings.ToLower(c.name); strings.HasPrefix(c.name, idPrefix) {
		return c, e2b.Invalid("the name of the secret must not begin with %s, which is reserved for IDs", idPrefix)
	}
	return c, nil
}

// parseListing returns the size of a page, and the name in lower case with which it begins.
func parseListing(rawQuery string) (limit int, from string, err error) {
	limit = e2b.MaxPage
	err = e2b.ParseQuery(rawQuery, func(name, text string) (err error) {
		switch name {
		case "limit":
			limit, err = e2b.ParseLimit(text)
		case "nextToken":
			from = text
		default:
			err = errors.New("is not supported")
		}
		return err
	})
	return limit, from, err
}
