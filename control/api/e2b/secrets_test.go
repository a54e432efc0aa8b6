package e2b_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/test/fake/apitest"
)

func TestSecretsAreStoredForTheirOwnerAndFoundByIDOrName(t *testing.T) {
	w := newE2BWorld(t, access.Key{ID: "ann"}, access.Key{ID: "ben"}, access.Key{ID: "saver", Role: access.Backup})
	ann, native := apitest.E2BKey("ann"), []string{"Authorization", apitest.Basic("ann", "secret")}
	create := func() string {
		var made struct{ SecretID string }
		answer := w.Want(201, `"name":"token","currentVersion":1,"metadata":{"a":"b"}`, "POST", "/secrets", `{"name":"Token","value":"hunter2","metadata":{"a":"b"}}`, ann...)
		if err := json.Unmarshal(answer, &made); err != nil {
			t.Fatal(err)
		}
		return "/secrets/" + made.SecretID
	}
	byID := create()
	w.Want(409, "Secret.update", "POST", "/secrets", `{"name":"TOKEN","value":"hunter2a"}`, ann...)
	w.Want(200, `"currentVersion":2,"metadata":{"a":"b"}`, "POST", byID, `{"value":"hunter2b"}`, ann...)
	w.Want(200, `"currentVersion":3,"metadata":{}`, "POST", "/secrets/TOKEN", `{"value":"hunter2c","metadata":{}}`, ann...)
	w.Want(200, `"version":4`, "PUT", "/v2/secrets/token", `{"value":"hunter2"}`, native...)
	w.Want(200, `"currentVersion":4`, "GET", byID, "", ann...)

	for _, method := range []string{"GET", "POST", "DELETE"} {
		w.Want(404, "no secret", method, byID, `{"value":"hunter2"}`, apitest.E2BKey("ben")...)
		w.Want(404, "no secret", method, "/secrets/token", `{"value":"hunter2"}`, apitest.E2BKey("ben")...)
	}
	w.Want(200, "[]", "GET", "/secrets", "", apitest.E2BKey("ben")...)
	w.Want(403, "needs the role run", "GET", "/secrets", "", apitest.E2BKey("saver")...)

	w.Want(204, "", "DELETE", byID, "", ann...)
	create()
	w.Want(404, "no secret", "DELETE", byID, "", ann...)

	w.Want(200, "", "PUT", "/v2/secrets/SEC_KEY", `{"value":"hunter2","hosts":["a.test"],"header":"X-Key: {}"}`, native...)
	w.Want(200, `"name":"sec_key","currentVersion":2`, "POST", "/secrets/sec_key", `{"value":"hunter2b"}`, ann...)
	if hosts := w.Snapshot().Secrets().Find("ann", "sec_key").Hosts; len(hosts) != 1 {
		t.Errorf("an update has left the hosts %q", hosts)
	}
	if records := fmt.Sprint(w.Audit.All(t, 8)); strings.Contains(records, "hunter2") || !strings.Contains(records, "action:/secrets/{id}") {
		t.Errorf("the audit log has %s", records)
	}
}

func TestBadSecretsAreRefusedWithoutTheirValues(t *testing.T) {
	w, ann := newE2BWorld(t, access.Key{ID: "ann"}), apitest.E2BKey("ann")
	withMetadata := func(entries, keyBytes, valueBytes int) string {
		metadata := map[string]string{}
		for i := range entries {
			metadata[fmt.Sprintf("%0*d", keyBytes, i)] = strings.Repeat("v", valueBytes)
		}
		body, _ := json.Marshal(map[string]any{"name": "a", "value": "hunter2", "metadata": metadata})
		return string(body)
	}
	for body, want := range map[string]string{
		``:                                   "missing or empty",
		`{"value":"hunter2"}`:                "the name of the secret must have",
		`{"name":"hunter2/","value":"a"}`:    "the name of the secret must have",
		`{"name":"SEC_a","value":"hunter2"}`: "reserved for IDs",
		`{"name":"a","value":["hunter2"]}`:   "wrong type",
		withMetadata(33, 2, 1):               "32 entries",
		withMetadata(1, 129, 1):              "128 bytes in a key",
		withMetadata(1, 1, 1025):             "1024 in a value",
		withMetadata(8, 1, 1024):             "8192 bytes",
	} {
		if got := w.Want(400, want, "POST", "/secrets", body, ann...); strings.Contains(string(got), "hunter2") {
			t.Errorf("the value is in %s", got)
		}
	}
	w.Want(201, "", "POST", "/secrets", withMetadata(32, 128, 128), ann...)
	w.Want(400, "between 1 and 100", "GET", "/secrets?limit=0", "", ann...)

	w.Apply(state.SetSecret{Secret: state.Secret{Owner: "ann", Name: "large", Sealed: make([]byte, state.MaxSecretsBytes-16<<10)}})
	w.Want(409, `"error_code":"secret_limit_reached"`, "POST", "/secrets", `{"name":"b","value":"`+strings.Repeat("v", 16<<10)+`"}`, ann...)
}

// withHeader returns a network whose rules have one header. value is JSON.
func withHeader(host, name, value string) string {
	return fmt.Sprintf(`{"rules":{%q:[{"transform":{"headers":{%q:%s}}}]}}`, host, name, value)
}

func TestBadHeaderRulesAreRefusedWithoutTheirValues(t *testing.T) {
	w, key := networkWorld(t, false), apitest.E2BKey("free")
	w.Want(200, "", "PUT", "/v2/secrets/bound", `{"value":"hunter2","hosts":["b.test"],"header":"A: {}"}`, "Authorization", apitest.Basic("free", "secret"))
	box, _ := w.Create("free", `{"network":`+withHeader("old.test", "A", `"hunter2"`)+`}`)
	for _, c := range []struct {
		status        int
		network, want string
	}{
		{400, withHeader("*", "A", `"hunter2"`), "one host name"},
		{400, withHeader("192.0.2.1", "A", `"hunter2"`), "one host name"},
		{400, withHeader("a.test:8443", "A", `"hunter2"`), "no port"},
		{400, withHeader("a.test", "A: hunter2", `""`), "must have a name"},
		{400, withHeader("a.test", "host", `"hunter2"`), "must not be host"},
		{400, withHeader("a.test", "A", `"hunter2\n"`), "no line break"},
		{400, withHeader("a.test", "A", `null`), "has null"},
		{400, withHeader("a.test", "A", `["hunter2"]`), "wrong type"},
		{400, withHeader("a.test", "A", `"hunter2","a":"b"`), "header A twice"},
		{400, withHeader("a.test", "A", `"${e2b.secret.hunter2}"`), "unknown or incomplete placeholder"},
		{400, withHeader("a.test", "A", `"${e2b.secrets.hunter2"`), "unknown or incomplete placeholder"},
		{400, withHeader("a.test", "A", `"${e2b.secrets.hunter2/}"`), "the name of the secret"},
		{400, withHeader("a.test", "A", `"hunter2 ${e2b.secrets.absent}"`), "there is no secret absent"},
		{400, withHeader("a.test", "A", `"${e2b.secrets.bound}"`), "may be sent only to b.test"},
		{400, withHeader("a.test", "A", `"${e2b.hidden}"`), "send the real value"},
		{400, withHeader("old.test", "B", `"${e2b.hidden}"`), "send the real value"},
		{400, withHeader("old.test", "A", `"Bearer ${e2b.hidden}"`), "unknown or incomplete placeholder"},
		{400, `{"rules":{"a.test":[],"A.test":[]}}`, "a.test twice"},
		{400, `{"rules":{"x.a.test":[],"*.a.test":[{"transform":{"headers":{"A":"hunter2"}}}]}}`, "those of a wildcard"},
		{400, withHeader("a.test", "A", `"${e2b.identity.tokens.aws}"`), "has no identity token aws"},
		{501, `{"rules":{"a.test":[{"transform":{"query":{"key":"hunter2"}}}]}}`, "the field query"},
		{501, `{"rules":{"a.test":[{"match":{"path":"/hunter2"}}]}}`, "the field match"},
	} {
		atCreation := w.Want(c.status, c.want, "POST", "/v2/sandboxes", `{"network":`+c.network+`}`, key...)
		atUpdate := w.Want(c.status, c.want, "PUT", "/sandboxes/"+string(box.ID)+"/network", c.network, key...)
		if both := string(atCreation) + string(atUpdate); strings.Contains(both, "hunter2") {
			t.Errorf("the value is in %s", both)
		}
	}
	if got := w.Snapshot().Task(box.ID).Spec.HeaderRules; !reflect.DeepEqual(got, box.Spec.HeaderRules) {
		t.Errorf("the rules have become %v", got)
	}
	if records := fmt.Sprint(w.Audit.All(t, 40)); strings.Contains(records, "hunter2") || !strings.Contains(records, "header_hosts:[a.test]") {
		t.Errorf("the audit log has %s", records)
	}
}

func TestHeaderRulesAreShownWithoutValuesAndCanBeSentBack(t *testing.T) {
	w, ann := enforcingLists(savingWorld(t, asItIs)), apitest.E2BKey("ann")
	once := append([]string{"Idempotency-Key", "once"}, ann...)
	body := `{"network":` + withHeader("*.A.test", "x-key", `"hunter2"`) + `}`
	shown := withHeader("*.a.test", "X-Key", `"${e2b.hidden}"`)
	var made struct{ SandboxID string }
	if err := json.Unmarshal(w.Want(201, shown[1:], "POST", "/v2/sandboxes", body, once...), &made); err != nil {
		t.Fatal(err)
	}
	w.Want(201, made.SandboxID, "POST", "/v2/sandboxes", body, once...)
	w.Want(409, "another request", "POST", "/v2/sandboxes", strings.Replace(body, "hunter2", "other", 1), once...)

	box, _ := w.Create("ann", body)
	path := "/sandboxes/" + string(box.ID)
	w.Want(204, "", "PUT", path+"/network", shown, ann...)
	if got := w.Snapshot().Task(box.ID).Spec.HeaderRules; len(got) != 1 || !reflect.DeepEqual(got, box.Spec.HeaderRules) {
		t.Errorf("the rules have become %v", got)
	}
	w.Want(201, shown[1:], "POST", path+"/fork", "", ann...)
	w.Want(204, "", "PUT", path+"/network", `{}`, ann...)
	w.Want(200, `"allowPublicTraffic":false}`, "GET", path, "", ann...)

	// microsandbox#1422 accepted the first secret of a running sandbox, and then did not use it.
	for body, status := range map[string]int{`{}`: 409, `{"network":{"denyOut":["0.0.0.0/0"],"rules":{}}}`: 409, `{"network":{"rules":{"b.test":[]}}}`: 204} {
		box, _ := w.Create("ann", body)
		w.Want(status, map[int]string{409: "created without rules"}[status], "PUT", "/sandboxes/"+string(box.ID)+"/network", withHeader("a.test", "A", `"b"`), ann...)
	}
}
