package usage_test

import (
	"bytes"
	"encoding/csv"
	"net/http"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestUsageIsShownToItsOwnerAndToOperators(t *testing.T) {
	w, key := apitest.KeyWorld(t, apitest.BeforeUpgrade)
	ann, ben, operator := key(access.Key{ID: "ann", Team: "ci"}), key(access.Key{ID: "ben"}), key(access.Key{ID: "op", Role: access.Operate})
	w.Problem(w.Do(http.MethodGet, "/v2/usage", "", ann...), http.StatusConflict, api.CodeUpgrade)
	w.Apply(state.UseLogVersion{LogVersion: state.LogVersionUsage})
	w.RanBy(ann...)
	w.RanBy(ben...)
	own := apitest.DecodeAs[api.UsageReport](t, w.Do(http.MethodGet, "/v2/usage", "", ann...)).Owners
	if len(own) != 1 || own[0].Owner != "team:ci" || own[0].Total.Tasks != 1 || own[0].StoredBytes != 5 || len(own[0].Days) == 0 {
		t.Errorf("got %+v", own)
	}
	if all := apitest.DecodeAs[api.UsageReport](t, w.Do(http.MethodGet, "/v2/usage?totals=true", "", operator...)).Owners; len(all) != 2 || all[0].Days != nil {
		t.Errorf("the operator got %+v", all)
	}
	for _, owner := range []string{"*", "team:ci", "ann"} {
		w.Problem(w.Do(http.MethodGet, "/v2/usage?owner="+owner, "", ben...), http.StatusForbidden, api.CodeForbidden)
	}
	for query, want := range map[string]string{"owner=ann": "ask for team:ci", "owner=ci": "team:NAME", "days=91": "1 to 90", "format=xls": "json or csv"} {
		w.ProblemSays(w.Do(http.MethodGet, "/v2/usage?"+query, "", operator...), http.StatusBadRequest, api.CodeBadRequest, want)
	}
}

// A team can't have such a name, but a key can, and so can a user in an htpasswd file.
func TestNamesStayTextInTheCSV(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	for name, want := range map[string]string{"=1+1": "'=1+1", " @SUM(A1)": "' @SUM(A1)", "-2": "'-2", `a;+1,"b"`: `a;'+1,"b"`, "a-b": "a-b"} {
		rows, err := csv.NewReader(bytes.NewReader(w.Do(http.MethodGet, "/v2/usage?format=csv", "", key(access.Key{ID: name, Name: name})...).Body)).ReadAll()
		if err != nil || len(rows) != 2 || rows[1][1] != want || rows[1][2] != want {
			t.Errorf("got %q, %v, want %q", rows, err, want)
		}
	}
}
