package metadata

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// directory has values below their names: another directory, list, string, number, names, array
// or computed.
type directory map[string]any

// list is a directory whose entries are called 0, 1 and so on.
type list []directory

// names are several strings: one a line, and an array in JSON.
type names []string

// array is several strings in JSON, always.
type array []string

// computed is made for each request. It is left out of what ?recursive=true gives.
type computed func() reply

// values is the whole content. The caller holds the mutex.
func (s *Server) values(query url.Values) directory {
	i := s.instance
	number := fmt.Sprint("projects/", i.ProjectNumber)
	attributes := directory{}
	for name, value := range i.Attributes {
		attributes[name] = value
	}
	accounts := directory{}
	if i.Account != "" {
		account := directory{
			"aliases": names{"default"}, "email": i.Account, "scopes": names{"https://www.googleapis.com/auth/cloud-platform"},
			"token":    computed(func() reply { return inJSON(accessToken(i.Account)) }),
			"identity": computed(func() reply { return s.identity(query) }),
		}
		accounts["default"], accounts[i.Account] = account, account
	}
	upper := func(b bool) string { return strings.ToUpper(fmt.Sprint(b)) }
	return directory{
		"project": directory{"project-id": i.Project, "numeric-project-id": i.ProjectNumber, "attributes": directory{}},
		"instance": directory{
			"attributes":        attributes,
			"hostname":          fmt.Sprintf("%s.%s.c.%s.internal", i.Name, i.Zone, i.Project),
			"id":                i.ID,
			"machine-type":      number + "/machineTypes/" + i.MachineType,
			"maintenance-event": s.maintenance,
			"name":              i.Name,
			"network-interfaces": list{{"ip": i.Address, "network": number + "/networks/" + i.Network, "access-configs": list{},
				"forwarded-ips": append(array{}, s.forwarded...)}},
			"preempted":        upper(s.preempted),
			"scheduling":       directory{"preemptible": upper(i.Spot), "automatic-restart": upper(!i.Spot)},
			"service-accounts": accounts,
			"tags":             append(array{}, i.Tags...),
			"zone":             number + "/zones/" + i.Zone,
		},
	}
}

// find gives the answer to a request for a path below the root.
func find(root directory, path string, recursive bool) reply {
	var at any = root
	for name := range strings.SplitSeq(strings.Trim(path, "/"), "/") {
		if name == "" {
			continue
		}
		inside, _ := entries(at)
		next, ok := inside[name]
		if !ok {
			return reply{http.StatusNotFound, "text/html; charset=UTF-8", "There is no such metadata.\n"}
		}
		at = next
	}
	if recursive {
		return inJSON(plain(at, false))
	}
	switch at := at.(type) {
	case computed:
		return at()
	case array:
		return inJSON(at)
	case names:
		return text(strings.Join(at, "\n") + "\n")
	case directory, list:
		if path != "" && !strings.HasSuffix(path, "/") {
			return reply{status: http.StatusMovedPermanently, kind: "text/html; charset=UTF-8"}
		}
		return text(listing(at))
	default:
		return text(fmt.Sprint(at))
	}
}

// entries gives what is in a directory or list.
func entries(of any) (directory, bool) {
	switch of := of.(type) {
	case directory:
		return of, true
	case list:
		all := directory{}
		for i, one := range of {
			all[fmt.Sprint(i)] = one
		}
		return all, true
	}
	return nil, false
}

func listing(of any) string {
	inside, _ := entries(of)
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(inside)) {
		b.WriteString(name)
		if _, deeper := entries(inside[name]); deeper {
			b.WriteByte('/')
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// plain is a value as ?recursive=true shows it: names are in camel case, but for those that
// somebody chose (verbatim).
func plain(value any, verbatim bool) any {
	switch value := value.(type) {
	case directory:
		all := map[string]any{}
		for name, one := range value {
			if _, skip := one.(computed); skip {
				continue
			}
			shown := name
			if !verbatim {
				shown = camel(name)
			}
			all[shown] = plain(one, name == "attributes" || name == "service-accounts")
		}
		return all
	case list:
		all := make([]any, len(value))
		for i, one := range value {
			all[i] = plain(one, false)
		}
		return all
	default:
		return value
	}
}

func camel(name string) string {
	words := strings.Split(name, "-")
	for i, word := range words[1:] {
		words[i+1] = strings.ToUpper(word[:1]) + word[1:]
	}
	return strings.Join(words, "")
}

func text(body string) reply { return reply{http.StatusOK, "application/text", body} }

func inJSON(value any) reply {
	body, err := json.Marshal(value)
	if err != nil {
		return reply{http.StatusInternalServerError, "text/plain", err.Error()}
	}
	return reply{http.StatusOK, "application/json", string(body)}
}

// tokenPrefix begins the access tokens. The account follows, so that the fake of the
// APIs knows who calls.
const tokenPrefix = "ya29.fake."

func accessToken(account string) any {
	const lifetime = time.Hour
	return map[string]any{"access_token": tokenPrefix + account, "expires_in": int(lifetime.Seconds()) - 1, "token_type": "Bearer"}
}

// AccountOf gives the email address of the service account that got this access token from a
// metadata server, or "" if it is none of theirs.
func AccountOf(token string) string {
	account, ok := strings.CutPrefix(token, tokenPrefix)
	if !ok {
		return ""
	}
	return account
}
