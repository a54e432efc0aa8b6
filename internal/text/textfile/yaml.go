package textfile

import (
	"errors"

	"ecs/internal/lazy"
)

// The YAML library quotes a file in three places.
var (
	wrongType     = lazy.Regexp("(?s) `.*?` (into|as) ")
	unknownAnchor = lazy.Regexp(`unknown anchor '.*' referenced`)
	// An unknown key may have swallowed its value, as in {token:abc}.
	unknownKey = lazy.Regexp(`(field [^ :=]*[:= ]).+? (not found in|already set in)`)
)

// WithoutValues returns an error of the YAML library without the values that it quotes, for
// files that hold credentials.
func WithoutValues(err error) error {
	if err == nil {
		return nil
	}
	text := wrongType().ReplaceAllString(err.Error(), " $1 ")
	text = unknownAnchor().ReplaceAllString(text, "a value begins with * and names no anchor: put it in quotes")
	return errors.New(unknownKey().ReplaceAllString(text, "$1... $2"))
}
