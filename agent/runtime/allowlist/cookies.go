package allowlist

import "strings"

// mergeCookies returns a Cookie header with the secret cookies, followed by the program's other cookies. own has the
// program's Cookie headers.
//
// A server may echo an ordinary cookie, so no cookie of the program may come to include a secret one:
//
//   - The secret cookies come first, where no quote that the program has opened can enclose them.
//   - A cookie with the name of a secret one is dropped, in any letter case, because some servers join their values.
//   - A name that begins with "$" is dropped, because it would make some servers parse the header by other rules.
func mergeCookies(secret string, own []string) string {
	replaced := map[string]bool{}
	for cookie := range strings.SplitSeq(secret, ";") {
		replaced[cookieName(cookie)] = true
	}
	merged := []string{secret}
	for cookie := range strings.SplitSeq(strings.Join(own, ";"), ";") {
		name := cookieName(cookie)
		if name != "" && name[0] != '$' && !replaced[name] {
			merged = append(merged, strings.TrimSpace(cookie))
		}
	}
	return strings.Join(merged, "; ")
}

// cookieName returns the name of a cookie in lower case, or "" if the cookie is only a value.
func cookieName(cookie string) string {
	name, _, hasName := strings.Cut(cookie, "=")
	if !hasName {
		return ""
	}
	return strings.ToLower(strings.TrimSpace(name))
}
