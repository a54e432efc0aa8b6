package telemetry

import (
	"log/slog"
	"net/http"
	"net/url"
	"strings"

	"ecs/internal/lazy"
)

// hidden replaces removed text.
const hidden = "[redacted]"

// secretNames are the attributes whose values are never logged, in lower case and without
// separators.
var secretNames = map[string]bool{
	"authorization": true, "proxyauthorization": true, "auth": true, "registryauth": true, "cookie": true, "setcookie": true,
	"secret": true, "secrets": true, "secretenv": true, "password": true, "passwd": true, "token": true, "jointoken": true,
	"apikey": true, "apisecret": true, "privatekey": true, "sealkey": true, "gossipkey": true, "credentials": true, "stdin": true,
}

var separators = strings.NewReplacer("_", "", "-", "", ".", "")

// redact is a slog.HandlerOptions.ReplaceAttr. It checks only names and types. Redacted
// also searches the text of lines that leave the node.
func redact(_ []string, a slog.Attr) slog.Attr {
	if len(a.Key) >= len("auth") && secretNames[separators.Replace(strings.ToLower(a.Key))] {
		return slog.String(a.Key, hidden)
	}
	if a.Value.Kind() != slog.KindAny {
		return a
	}
	switch v := a.Value.Any().(type) {
	case slog.Level:
		return slog.String(a.Key, v.String()) // the same text as its JSON form, but faster; each line has one
	case http.Header, *http.Request:
		return slog.String(a.Key, hidden)
	case *url.URL:
		return slog.String(a.Key, v.Redacted())
	}
	return a
}

// The patterns of secrets in text. A match never crosses the limits of a JSON string.
var (
	schemes  = lazy.Regexp(`(?i)\b(basic|bearer)\s+[A-Za-z0-9+/=._~-]{6,}`)
	userinfo = lazy.Regexp(`(://)[^/\s"@:]*:[^/\s"@]*@`)
	tokens   = lazy.Regexp(`\becsjoin1\.[A-Za-z0-9_-]+`)
	named    = lazy.Regexp(`(?i)\b(password|passwd|secret|token)=[^\s"&\\]+`)
)

// Redacted returns a log line without anything that looks like an authorization, the user
// and password of a URL, a join token, or a named secret.
func Redacted(line []byte) []byte {
	line = schemes().ReplaceAll(line, []byte("$1 "+hidden))
	line = userinfo().ReplaceAll(line, []byte("$1"+hidden+"@"))
	line = tokens().ReplaceAll(line, []byte(hidden))
	return named().ReplaceAll(line, []byte("$1="+hidden))
}
