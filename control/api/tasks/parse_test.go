package tasks

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"ecs/control/api/route"
	"ecs/control/limit/connlimit"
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
		if route.ValidID(cid) && (cid == "" || len(cid) > 64 || strings.ContainsAny(cid, "\r\n\" ")) {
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
		connlimit.Network(remote)
	})
}

// FuzzQuery tests the parsers of query parameters.
func FuzzQuery(f *testing.F) {
	f.Add("state=running,finished&label=a%3Db&label=c&limit=5&cursor=zz")
	f.Add("wait=5s&max_inline=1MiB&wait=6s")
	f.Add("cid=x&limit=10;%zz")
	f.Fuzz(func(t *testing.T, raw string) {
		r := &route.Request{Request: &http.Request{URL: &url.URL{RawQuery: raw}}, Route: &route.Route{Query: "limit cursor owner wait state... label..."}}
		if r.ParseQuery() != nil {
			return
		}
		for name, values := range r.Query {
			if name != "state" && name != "label" && len(values) != 1 {
				t.Errorf("%s has %d values", name, len(values))
			}
		}
		if list, err := filterOf(r, state.NewStore(state.Limits{}).Snapshot()); err == nil && (list.limit < 1 || list.limit > api.MaxList) {
			t.Errorf("got a limit of %d", list.limit)
		}
	})
}
