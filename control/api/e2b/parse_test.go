package e2b

import (
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"ecs/internal/sandbox"
)

func TestOptionsThatAreSwitchedOffAreAccepted(t *testing.T) {
	got, err := parseSpec(strings.NewReader(`{"timeout":7,"envVars":{"B":"2","A":"1"},"metadata":{"k":"v"},"secure":true,"autoPause":false,
		"autoResume":{"enabled":false},"mcp":null,"volumeMounts":[],"network":{"allowPublicTraffic":true,"denyOut":[]}}`))
	want := Spec{Template: BaseTemplate, Timeout: 7 * time.Second, Env: []string{"A=1", "B=2"}, Metadata: map[string]string{"k": "v"}, Public: true,
		rules: rules{Deny: []string{}}}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(Spec{})); err != nil || diff != "" {
		t.Error(err, diff)
	}
}

func TestBadAndUnsupportedOptionsAreRefused(t *testing.T) {
	for body, want := range map[string]string{
		`[]`:                          "must be a JSON object",
		`{"timeout":0}`:               "at least one second",
		`{"timeout":1e30}`:            "timeout has the wrong type",
		`{"metadata":{"a":1}}`:        "metadata has the wrong type",
		`{"envVars":{"A=B":""}}`:      "needs a name without =",
		`{"autoResume":true}`:         "autoResume has the wrong type",
		`{"mcp":{"github":{}}}`:       "does not support an MCP gateway",
		`{"network":{"denyOut":"a"}}`: "denyOut has the wrong type",
		`{"network":[]}`:              "network has the wrong type",
		`{"gpus":1}`:                  "does not support the member gpus",
	} {
		if _, err := parseSpec(strings.NewReader(body)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", body, err, want)
		}
	}
}

func TestOnlyTheRequestsOfE2BAreOwned(t *testing.T) {
	for path, want := range map[string]bool{
		"/sandboxes": true, "/v2/sandboxes/a/connect": true, "/files": true, "/process.Process/Start": true,
		"/": false, "/v2/tasks": false, "/v2/tasks/a/files": false, "/v1.0/_health": false, "/sandboxes2": false,
	} {
		if r, _ := http.NewRequest(http.MethodGet, path, nil); (isLifecycle(r) || enters(r)) != want {
			t.Errorf("%s: want it owned: %v", path, want)
		}
	}
}

// wantRefusal fails if err is anything other than a refusal of the caller's request.
func wantRefusal(t *testing.T, err error) {
	t.Helper()
	if err != nil && !errors.As(err, new(*Error)) {
		t.Errorf("%T is no refusal: %v", err, err)
	}
}

func FuzzParseSpec(f *testing.F) {
	f.Add(`{"templateID":"a","timeout":1,"envVars":{"A":"b"},"network":{"denyOut":[]},"allow_internet_access":false}`)
	f.Fuzz(func(t *testing.T, body string) {
		s, err := parseSpec(strings.NewReader(body))
		wantRefusal(t, err)
		if err == nil && (s.Template == "" || s.Timeout < 0) {
			t.Errorf("accepted %+v", s)
		}
	})
}

func FuzzParseListing(f *testing.F) {
	f.Add("metadata=a%3Db%2520c&state=running,paused&limit=2&order=asc&startedAfter=2026-01-31T12:00:00.000Z")
	f.Fuzz(func(t *testing.T, query string) {
		l, err := parseListing(query)
		wantRefusal(t, err)
		if err == nil && (l.limit < 1 || l.limit > maxPage) {
			t.Errorf("accepted the limit %d", l.limit)
		}
	})
}

func FuzzParseSnapshotListing(f *testing.F) {
	f.Add("sandboxID=a&name=b:c&limit=2&nextToken=d")
	f.Fuzz(func(t *testing.T, query string) {
		_, err := parseSnapshotListing(query)
		wantRefusal(t, err)
	})
}

func FuzzParseFork(f *testing.F) {
	f.Add(`{"count":2,"timeout":1}`)
	f.Fuzz(func(t *testing.T, body string) {
		count, timeout, err := parseFork(strings.NewReader(body))
		wantRefusal(t, err)
		if err == nil && (count < 1 || count > 100 || timeout < 0) {
			t.Errorf("accepted %d for %s", count, timeout)
		}
	})
}

func FuzzParseKey(f *testing.F) {
	f.Add("e2b_613a623a63")
	f.Fuzz(func(t *testing.T, text string) {
		if key, secret, ok := parseKey(text); ok && !strings.EqualFold(text, "e2b_"+hex.EncodeToString([]byte(key+":"+secret))) {
			t.Errorf("got %q and %q", key, secret)
		}
	})
}

func FuzzStartRequest(f *testing.F) {
	f.Add(`{"process":{"cmd":"sh","args":["-c","true"],"envs":{"A":"b"}},"pty":{"size":{"cols":80,"rows":24}},"stdin":false}`)
	f.Fuzz(func(t *testing.T, text string) {
		var q startRequest
		if jsonCodec("json").Unmarshal([]byte(text), &q) == nil {
			_, err := q.command("")
			wantRefusal(t, err)
		}
	})
}

func TestFileNamesAreDecodedAsTheirEncoderWroteThem(t *testing.T) {
	const undici, httpx = "----formdata-undici-012345678901", "0123456789abcdef0123456789abcdef"
	for _, c := range []struct{ boundary, sent, want string }{
		{undici, `a%22%0D%0A\\;\`, "a\"\r\n\\\\;\\"},
		{undici, `%09%0a%20%2522`, `%09%0a%20%2522`},
		{httpx, `a%22%0D%0A%09%1F\\;\\`, "a\"\r\n\t\x1f\\;\\"},
		{httpx, `%00%1B%0a%20%2522`, `%00%1B%0a%20%2522`},
		{"--old-curl", `a\"b`, `a"b`},
		{"mime", `a\"%22\\`, `a"%22\`},
	} {
		if got, ok := fileName(`form-data; name="file"; filename="`+c.sent+`"`, c.boundary); !ok || got != c.want {
			t.Errorf("%s from %s: got %q, %v, want %q", c.sent, c.boundary, got, ok, c.want)
		}
	}
}

func FuzzFileName(f *testing.F) {
	f.Add("a\"\\\r\n;ü")
	escape := strings.NewReplacer(`"`, "%22", "\r", "%0D", "\n", "%0A").Replace
	f.Fuzz(func(t *testing.T, name string) {
		got, ok := fileName(`form-data; name="file"; filename="`+escape(name)+`"`, "-b")
		if !ok || got != name && !htmlEscape.MatchString(name) {
			t.Errorf("got %q, %v", got, ok)
		}
	})
}

func FuzzUpload(f *testing.F) {
	f.Add("--b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"/a/b\"\r\n\r\ntext\r\n--b--\r\n")
	f.Fuzz(func(t *testing.T, body string) {
		wantRefusal(t, eachFile("multipart/form-data; boundary=b", strings.NewReader(body), sandbox.Place{}, func(at sandbox.Place, content io.Reader) error {
			if at.Path == "" {
				t.Error("a file has no path")
			}
			_, err := io.Copy(io.Discard, sent{content})
			return err
		}))
	})
}
