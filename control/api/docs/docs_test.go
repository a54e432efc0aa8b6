package docs

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"ecs/control/api/route"
	"ecs/proto/api"
)

func serve(t *testing.T, acceptEncoding string) *httptest.ResponseRecorder {
	t.Helper()
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/docs", nil)
	r.Header.Set("Accept-Encoding", acceptEncoding)
	if err := ServePage(w, &route.Request{Request: r}); err != nil {
		t.Fatal(err)
	}
	return w
}

func TestThePolicyAllowsOnlyThePageItself(t *testing.T) {
	policy := serve(t, "").Header().Get("Content-Security-Policy")
	if !regexp.MustCompile(`^default-src 'none'(; [a-z-]+ '(none|sha256-\S+)')+$`).MatchString(policy) {
		t.Errorf("got %q, want nothing but 'none' and hashes", policy)
	}
}

func TestThePageIsCompressedOnlyOnRequest(t *testing.T) {
	plain := serve(t, "gzip;q=0").Body.String()
	unpacked, err := gzip.NewReader(serve(t, "br, gzip").Body)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(unpacked); err != nil || string(got) != plain {
		t.Errorf("got %d bytes, %v, want the %d of the plain page", len(got), err, len(plain))
	}
}

func TestEveryLinkHasOneTarget(t *testing.T) {
	page := serve(t, "").Body.String()
	targets := map[string]int{"/ui/": 1, "/openapi.yaml": 1}
	for _, id := range regexp.MustCompile(` id="(.*?)"`).FindAllStringSubmatch(page, -1) {
		targets["#"+id[1]]++
	}
	for _, link := range regexp.MustCompile(` (?:href|src)="(.*?)"`).FindAllStringSubmatch(page, -1) {
		if n := targets[link[1]]; n != 1 {
			t.Errorf("the link to %s has %d targets, want 1", link[1], n)
		}
	}
}

func TestPagesShowTheirDescription(t *testing.T) {
	page := serve(t, "").Body.String()
	for id, wanted := range map[string][]string{
		"POST-v2-tasks": {
			"<code>image</code> <small>string <em>required</em>", "<code>cpu_limit</code>", "From 1 to 4096.", "<code>Idempotency-Key</code>",
			`<a href="#queue_full">`, `<a href="#PUT-v2-tasks-id-files">`, "ms at p99",
		},
		"POST-v2-batches":        {"<code>args</code> <small>array of string", `<a href="#schema-TaskRequest">`},
		"GET-v2-tasks-id-attach": {"<th>channel</th>", "Path parameters"},
		"PATCH-v2-keys-id":       {"integer or null"},
		"codes":                  {`id="image_not_found"`}, // the code of a problem in API v1
	} {
		_, article, _ := strings.Cut(page, `<article id="`+id+`"`)
		article, _, _ = strings.Cut(article, "</article>")
		for _, want := range wanted {
			if !strings.Contains(article, want) {
				t.Errorf("the page %s lacks %s", id, want)
			}
		}
	}
	if strings.Contains(page, "raw HTML omitted") {
		t.Error("a description loses text in angle brackets; put it between backticks")
	}
}

func TestEveryErrorNamesACodeOfItsStatus(t *testing.T) {
	ref, err := newReference(api.OpenAPI())
	if err != nil {
		t.Fatal(err)
	}
	explained := func(e table) bool {
		names := func(code string) bool { return strings.Contains(e.Description, "`"+code+"`") }
		return slices.ContainsFunc(ref.Codes, func(c api.CodeInfo) bool { return strconv.Itoa(c.Status) == e.Title && names(string(c.Code)) }) ||
			slices.ContainsFunc(ref.Outcomes, func(o member[string]) bool { return names(o.Name) })
	}
	for _, g := range ref.Groups {
		for _, c := range g.Calls {
			for _, e := range c.Errors {
				if strings.Contains(e.MediaType, "problem") && !explained(e) {
					t.Errorf("status %s of %s names none of its codes: %s", e.Title, c.OperationID, e.Description)
				}
			}
		}
	}
}

func TestAnIncompleteOperationIsReported(t *testing.T) {
	for _, tt := range []struct{ old, new, want string }{
		{"operationId: getNode", "operationId: other", "examples of other: there are none"},
		{"with_input:", "other:", `no example request "with_input"`},
		{"tags: [batches]", "tags: [other]", "submitBatch has the tags"},
	} {
		if _, err := render(strings.Replace(api.OpenAPI(), tt.old, tt.new, 1)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("got %v, want %q", err, tt.want)
		}
	}
}

func TestEveryRowHasADescription(t *testing.T) {
	// A description is the paragraph with which the second cell begins.
	row := regexp.MustCompile(`<th scope="row"><code>(.*?)</code>.*\s*<td>(<p>)?`)
	page := serve(t, "").Body.String()
	if !row.MatchString(page) {
		t.Fatal("found no rows of fields")
	}
	for article := range strings.SplitSeq(page, `<article id="`) {
		id, _, _ := strings.Cut(article, `"`)
		for _, cells := range row.FindAllStringSubmatch(article, -1) {
			if cells[2] == "" {
				t.Errorf("%s on the page %s has no description; add one to openapi.yaml", cells[1], id)
			}
		}
	}
}
