package lifecycle

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"ecs/control/api/e2b"
	"ecs/control/codec"
	"ecs/internal/task"
	"ecs/internal/task/secretform"
)

const (
	// placeholder begins each part of a header's value that the server replaces.
	placeholder = "${e2b."
	// hiddenValue is what getInfo shows in the place of every value. In an update it keeps the value that the header has, so
	// that a client can send back what it has read.
	hiddenValue = placeholder + "hidden}"
)

// givenHeaders is the JSON member "rules" of a network. It has a list of rules for each host.
type givenHeaders map[string][]map[string]json.RawMessage

// parse returns one rule for each host and header, sorted by both. The result is nil only if there is no host. No error repeats a value.
func (given givenHeaders) parse() ([]codec.HeaderRule, error) {
	if len(given) == 0 {
		return nil, nil
	}
	byHost := map[string]map[string]string{}
	for _, text := range slices.Sorted(maps.Keys(given)) {
		host, err := secretform.ParseRuleHost(text)
		if err != nil {
			return nil, e2b.Invalid("the host %.100q in rules %v", text, err)
		}
		if byHost[host] != nil {
			return nil, e2b.Invalid("rules has the host %s twice, in different spellings", host)
		}
		if byHost[host], err = headersOf(host, given[text]); err != nil {
			return nil, err
		}
	}
	withHeaders := maps.Clone(byHost)
	maps.DeleteFunc(withHeaders, func(_ string, headers map[string]string) bool { return len(headers) == 0 })
	all := []codec.HeaderRule{}
	for _, host := range slices.Sorted(maps.Keys(byHost)) {
		// In E2B, such a host gets no headers. A task cannot store it, so it would get a token that was not meant for it.
		if _, covered := task.MatchHost(withHeaders, host); covered && len(byHost[host]) == 0 {
			return nil, e2b.Invalid("the host %s in rules has no headers, so it would get those of a wildcard; give it any header to exempt it", host)
		}
		for _, header := range slices.Sorted(maps.Keys(byHost[host])) {
			rule, err := parseHeaderRule(host, header, byHost[host][header])
			if err != nil {
				return nil, err
			}
			all = append(all, rule)
		}
	}
	return all, nil
}

// headersOf returns the values that the rules of one host set, by canonical name. A later rule overrides an earlier one.
func headersOf(host string, list []map[string]json.RawMessage) (map[string]string, error) {
	all := map[string]string{}
	for _, rule := range list {
		var transform map[string]json.RawMessage
		var headers map[string]*string
		if err := e2b.ReadMembers(rule, map[string]any{"transform": &transform}); err != nil {
			return nil, err
		}
		if err := e2b.ReadMembers(transform, map[string]any{"headers": &headers}); err != nil {
			return nil, err
		}
		seen := map[string]bool{}
		for _, text := range slices.Sorted(maps.Keys(headers)) {
			name := http.CanonicalHeaderKey(text)
			switch err := secretform.CheckHeaderName(text); {
			case err != nil:
				return nil, e2b.Invalid("a header in the rules for %s %v", host, err)
			case seen[name]:
				return nil, e2b.Invalid("a rule for %s has the header %s twice, in different spellings", host, name)
			case headers[text] == nil: // probably a variable that the client's environment lacks
				return nil, e2b.Invalid("the header %s for %s must have a text as its value, but has null", name, host)
			}
			all[name], seen[name] = *headers[text], true
		}
	}
	return all, nil
}

// parseHeaderRule splits the value of a header at its placeholders.
func parseHeaderRule(host, header, value string) (codec.HeaderRule, error) {
	rule := codec.HeaderRule{Host: host, Header: header, Keep: value == hiddenValue}
	switch {
	case rule.Keep:
		return rule, nil
	case len(value) > secretform.MaxHeaderValue || !httpguts.ValidHeaderFieldValue(value):
		return rule, e2b.Invalid("the value of the header %s for %s must have at most %d bytes, and no line break or other control character",
			header, host, secretform.MaxHeaderValue)
	}
	parts := strings.Split(value, placeholder)
	rule.Texts = []string{parts[0]}
	for _, part := range parts[1:] {
		inside, text, closed := strings.Cut(part, "}")
		name, isSecret := strings.CutPrefix(inside, "secrets.")
		name = strings.TrimSpace(name)
		token, isToken := strings.CutPrefix(inside, "identity.tokens.")
		switch err := secretform.CheckName(name); {
		case closed && isToken && task.CheckIdentityName(token) == nil:
			name = task.TokenReference(token)
		case !closed || !isSecret:
			return rule, e2b.Invalid("the header %s for %s has an unknown or incomplete placeholder; write "+
				"${e2b.secrets.NAME}, as Secret.fill does, or ${e2b.identity.tokens.NAME}", header, host)
		case err != nil:
			return rule, e2b.Invalid("the name of the secret in the header %s for %s %v", header, host, err)
		}
		rule.Secrets, rule.Texts = append(rule.Secrets, name), append(rule.Texts, text)
	}
	return rule, nil
}

// shownRule is a rule in a sandbox's description.
type shownRule struct {
	Transform struct {
		Headers map[string]string `json:"headers"`
	} `json:"transform"`
}

// describeHeaders returns one rule for each host, with the names of its headers.
func describeHeaders(stored []task.HeaderRule) map[string][]shownRule {
	byHost := map[string][]shownRule{}
	for _, rule := range stored {
		if byHost[rule.Host] == nil {
			byHost[rule.Host] = make([]shownRule, 1)
			byHost[rule.Host][0].Transform.Headers = map[string]string{}
		}
		byHost[rule.Host][0].Transform.Headers[rule.Header] = hiddenValue
	}
	return byHost
}
