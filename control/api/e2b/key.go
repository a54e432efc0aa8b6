package e2b

import (
	"encoding/hex"
	"strings"
)

// ParseKey returns the key and the secret in an API key of E2B's form, which is e2b_ and then
// KEY:SECRET in hexadecimal. Some clients refuse any other form.
func ParseKey(text string) (key, secret string, ok bool) {
	digits, prefixed := strings.CutPrefix(text, "e2b_")
	both, err := hex.DecodeString(digits)
	if !prefixed || err != nil {
		return "", "", false
	}
	return strings.Cut(string(both), ":")
}
