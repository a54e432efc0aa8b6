package join

import (
	"strings"
	"testing"
	"time"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/proto/api"
)

// FuzzSmallBodies tests the parsers for tokens, revocations and prewarm requests. Tasks,
// keys and admissions have fuzz targets of their own.
func FuzzSmallBodies(f *testing.F) {
	f.Add([]byte(`{"role":"agent","ttl":"10m"}`))
	f.Add([]byte(`{"node":"01m","serial":""}`))
	f.Add([]byte(`{"serial":"00ff"}`))
	f.Add([]byte(`{"image":"busybox:1","count":3}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if q, err := parseTokenRequest(body); err == nil && (q.TTL <= 0 || q.TTL > api.Duration(api.MaxTokenTTL)) {
			t.Errorf("a token lifetime of %v is accepted", q.TTL)
		}
		if r, _, err := parseRevocation(body); err == nil && (r.Node == "") == (r.Serial == "") {
			t.Errorf("%+v is accepted", r)
		}
		if w, err := codec.ParsePrewarm(body); err == nil && (w.Count < 0 || w.Count > state.MaxPrewarmCount || w.Spec.Image == "") {
			t.Errorf("%+v is accepted", w)
		}
	})
}

// FuzzParseAdmission checks that accepted requests are complete and within their limits.
func FuzzParseAdmission(f *testing.F) {
	f.Add([]byte(`{"token":"` + api.JoinToken{}.String() + `","role":"agent","request":"r"}`))
	f.Add([]byte(`{"token":"` + api.JoinToken{}.String() + `","role":"control","request":"r","authority_key":true}`))
	f.Add([]byte(`{"role":"agent","ttl":"5m"}`))
	f.Add([]byte(`{"serial":"ab"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if r, err := parseAdmission(body); err == nil && (len(r.RequestPEM) == 0 || r.Role != api.NodeAgent && r.Role != api.NodeControl || r.AuthorityKey && r.Role != api.NodeControl) {
			t.Errorf("got %+v", r)
		}
		if r, err := parseTokenRequest(body); err == nil && (r.TTL <= 0 || time.Duration(r.TTL) > api.MaxTokenTTL) {
			t.Errorf("got %+v", r)
		}
		if v, _, err := parseRevocation(body); err == nil && ((v.Serial == "") == (v.Node == "") || strings.HasPrefix(v.Serial, "0")) {
			t.Errorf("got %+v", v)
		}
	})
}
