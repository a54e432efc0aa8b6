package api

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"ecs/control/api/limit"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// FuzzHeaders tests the parsers of request headers.
func FuzzHeaders(f *testing.F) {
	f.Add("abc-1", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "bytes=0-1", "127.0.0.1:80")
	f.Add("", "cc-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-what", "bytes=-5", "[fe80::1%eth0]:80")
	f.Add("x\ny", "00-", "bytes=18446744073709551616-", "pipe")
	f.Fuzz(func(t *testing.T, cid, traceparent, ranged, remote string) {
		if validCID(cid) && (cid == "" || len(cid) > maxCID || strings.ContainsAny(cid, "\r\n\" ")) {
			t.Errorf("%q is accepted as a correlation id", cid)
		}
		if id := telemetry.TraceID(traceparent); id != "" && (len(id) != 32 || strings.Trim(id, "0123456789abcdef") != "") {
			t.Errorf("%q has the trace id %q", traceparent, id)
		}
		for _, size := range []int64{0, 1, 1 << 40} {
			if from, n, ok, err := parseRange(ranged, size); ok && (err != nil || from < 0 || n < 1 || from+n > size) {
				t.Errorf("range %q of %d bytes returns %d bytes from %d", ranged, size, n, from)
			}
		}
		limit.AddressOf(&http.Request{RemoteAddr: remote})
	})
}

// FuzzQuery tests the parsers of query parameters.
func FuzzQuery(f *testing.F) {
	f.Add("state=running,finished&label=a%3Db&label=c&limit=5&cursor=zz")
	f.Add("wait=5s&max_inline=1MiB&wait=6s")
	f.Add("cid=x&limit=10;%zz")
	f.Fuzz(func(t *testing.T, raw string) {
		r := &http.Request{URL: &url.URL{RawQuery: raw}}
		q, err := query(r, []string{"limit", "cursor", "owner", "wait"}, "state", "label")
		if err != nil {
			return
		}
		for name, values := range q {
			if name != "state" && name != "label" && len(values) != 1 {
				t.Errorf("%s has %d values", name, len(values))
			}
		}
		if list, err := filterOf(q, state.NewStore(state.Limits{}).Snapshot()); err == nil && (list.limit < 1 || list.limit > api.MaxList) {
			t.Errorf("got a limit of %d", list.limit)
		}
	})
}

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
