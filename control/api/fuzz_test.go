package api

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"ecs/control/api/codec/strictjson"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// FuzzHeaders tests the parsers of request headers.
func FuzzHeaders(f *testing.F) {
	f.Add("abc-1", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "bytes=0-1", "1.2.3.4.2.1", "127.0.0.1:80")
	f.Add("", "cc-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-what", "bytes=-5", "0.0.0.0.0.0", "[fe80::1%eth0]:80")
	f.Add("x\ny", "00-", "bytes=18446744073709551616-", "-1.0.0.0.0.0", "pipe")
	f.Fuzz(func(t *testing.T, cid, traceparent, ranged, lastEvent, remote string) {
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
		m := parseEventID(lastEvent)
		for _, p := range m.streams {
			if p.offset < 0 || p.attempt < 0 {
				t.Errorf("%q is parsed as %+v", lastEvent, m)
			}
		}
		if again := parseEventID(m.String()); again != m {
			t.Errorf("%q is parsed as %+v, which is written and parsed as %+v", lastEvent, m, again)
		}
		addressOf(&http.Request{RemoteAddr: remote})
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
		if list, err := filterOf(q); err == nil && (list.limit < 1 || list.limit > api.MaxList) {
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
	p := &parser{grammar: newGrammar()}
	f.Fuzz(func(t *testing.T, body []byte) {
		if q, err := parseTokenRequest(body); err == nil && (q.TTL <= 0 || q.TTL > api.Duration(api.MaxTokenTTL)) {
			t.Errorf("a token lifetime of %v is accepted", q.TTL)
		}
		if r, _, err := parseRevocation(body); err == nil && (r.Node == "") == (r.Serial == "") {
			t.Errorf("%+v is accepted", r)
		}
		if w, err := p.prewarmRequest(body); err == nil && (w.Count < 0 || w.Count > state.MaxWishCount || w.Spec.Image == "") {
			t.Errorf("%+v is accepted", w)
		}
	})
}

// FuzzAttachMessage tests messages that clients send over a WebSocket.
func FuzzAttachMessage(f *testing.F) {
	f.Add([]byte{api.ChannelStdin, 'h', 'i'})
	f.Add(append([]byte{api.ChannelControl}, `{"resize":{"rows":24,"cols":80}}`...))
	f.Add(append([]byte{api.ChannelControl}, `{"signal":"sigint"}`...))
	f.Add(append([]byte{api.ChannelControl}, `{"close_stdin":true}`...))
	f.Add([]byte{9})
	f.Fuzz(func(t *testing.T, message []byte) {
		a := &attachment{input: newInputBuffer(0, true)}
		for range 3 {
			fault := a.handle(websocket.MessageBinary, message)
			if fault != nil && fault.detail == "" {
				t.Error("got a fault without detail")
			}
		}
		if len(a.input.data) > api.AttachWindow {
			t.Errorf("%d bytes are buffered, more than the window", len(a.input.data))
		}
		if fault := a.handle(websocket.MessageText, message); fault == nil || !fault.fatal {
			t.Error("a text message is accepted")
		}
	})
}

// FuzzRequest checks that no body makes the parsers panic, and that accepted values are
// within their limits.
func FuzzRequest(f *testing.F) {
	f.Add([]byte(`{"image":"busybox:1","command":["a"],"env":["A=b"],"resources":{"cpu":0.5,"memory":"1GiB","pids":5},"timeouts":{"run":"5s"}}`))
	f.Add([]byte(`{"docker_image":"busybox","tag":"1","cmd":["a"],"creds":{"username":"u","password":"p"}}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		p := &parser{grammar: newGrammar(), capAdd: task.DockerCaps()}
		if r, err := p.v2(body); err == nil {
			s := r.spec.WithDefaults(task.V2, false)
			if s.Resources.MilliCPU <= 0 || s.Resources.Memory < task.MinMemory || s.Resources.Pids < 1 || s.Timeouts.Run <= 0 || s.MaxOutput > task.MaxOutput {
				t.Errorf("%q: accepted %+v", body, s)
			}
		}
		for _, separate := range []bool{false, true} {
			if r, err := p.v1(body, separate); err == nil && (len(r.spec.Command) == 0 || !strings.Contains(r.spec.Image, ":")) {
				t.Errorf("%q: accepted %+v", body, r.spec)
			}
		}
	})
}

func TestFaultsAreBounded(t *testing.T) {
	body := `{"image":"busybox:1"`
	for i := range 1000 {
		body += fmt.Sprintf(`,"x%d":1`, i)
	}
	p := &parser{grammar: newGrammar()}
	_, err := p.v2([]byte(body + "}"))
	var e *task.Error
	if !errors.As(err, &e) || len(e.Faults) != strictjson.MaxFaults || !strings.Contains(e.Message, "first 100") {
		t.Errorf("got %d faults, %q, want %d and a message that there are more", len(e.Faults), e.Message, strictjson.MaxFaults)
	}
}
