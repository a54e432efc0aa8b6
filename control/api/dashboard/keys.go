package dashboard

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"ecs/internal/access"
	"ecs/proto/api"
)

// keyRow puts an API key into words.
type keyRow struct{ api.Key }

// Badge returns whether the key can be used.
func (k keyRow) Badge() badge {
	switch {
	case !k.RevokedAt.IsZero():
		return badge{"revoked", "off"}
	case k.Expired:
		return badge{"expired", "bad"}
	}
	return badge{"valid", "good"}
}

// Quotas returns the quotas that are set, by their names in the API.
func (k keyRow) Quotas() map[string]string {
	var members map[string]json.RawMessage
	text, _ := json.Marshal(k.Ceilings) // neither call can fail for this type
	_ = json.Unmarshal(text, &members)
	plain := strings.NewReplacer(`"`, "", "[]", "none", "[", "", "]", "", ",", ", ")
	quotas := make(map[string]string)
	for name, value := range members {
		quotas[name] = plain.Replace(string(value))
	}
	return quotas
}

// keyList is one page of keys, ordered by team and name.
type keyList struct {
	Filter url.Values
	Tabs   []choice
	Total  int
	Teams  [][]keyRow // the keys without a team are the last group
	Pager  pager
	names  map[string]string
}

// Label names the key that has rotated or revoked another one.
func (v *keyList) Label(id string) string { return access.KeyLabel(id, v.names[id]) }

func keysPage(t *request) error {
	var all api.KeyList
	if err := t.v.Ask("/v2/keys", &all); err != nil {
		return err
	}
	f := t.query("state", "find", "cursor")
	v := &keyList{Filter: f, names: make(map[string]string)}
	for _, tab := range []string{"All", "Valid", "Expired", "Revoked"} {
		state := strings.TrimPrefix(strings.ToLower(tab), "all")
		v.Tabs = append(v.Tabs, choice{tab, t.with(f, url.Values{"state": {state}, "cursor": nil}), state == f.Get("state")})
	}
	var rows []keyRow
	for _, key := range all.Keys {
		v.names[key.ID] = key.Name
		k := keyRow{key}
		chosen := !f.Has("state") || f.Get("state") == k.Badge().Text
		if chosen && mentions(f.Get("find"), k.ID, k.Name, k.Team, k.Role) {
			rows = append(rows, k)
		}
	}
	// A team's revoked keys come last, because they may have outdated quotas. The name ~ sorts after those of all teams.
	slices.SortStableFunc(rows, func(a, b keyRow) int {
		byTeam := cmp.Compare(cmp.Or(a.Team, "~"), cmp.Or(b.Team, "~"))
		return cmp.Or(byTeam, a.RevokedAt.Compare(b.RevokedAt), cmp.Compare(a.Name, b.Name))
	})
	v.Total = len(rows)
	rows, v.Pager = pageOf(t, f, rows)
	for i, k := range rows {
		if i == 0 || k.Team != rows[i-1].Team {
			v.Teams = append(v.Teams, nil)
		}
		v.Teams[len(v.Teams)-1] = append(v.Teams[len(v.Teams)-1], k)
	}
	return t.render(http.StatusOK, "keys", page{Title: "Keys", Nav: "keys", Data: v})
}
