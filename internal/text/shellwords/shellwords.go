// Package shellwords shows commands that may have the placeholders of a batch.
package shellwords

import (
	"strings"

	"al.essio.dev/pkg/shellescape"

	"ecs/internal/lazy"
)

// placeholder matches {} and a plain {column}, which a shell leaves as they are.
var placeholder = lazy.Regexp(`\{\w*\}`)

// Join joins words as they are typed in a shell. The result may have control characters.
func Join(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = word
		if rest := placeholder().ReplaceAllString(word, "x"); shellescape.Quote(rest) != rest {
			quoted[i] = shellescape.Quote(word)
		}
	}
	return strings.Join(quoted, " ")
}
