package api

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"ecs/control/codec/strictjson"
	"ecs/proto/api"
)

// description is openapi.yaml, prepared to validate requests and answers. An OpenAPI 3.1
// schema is a JSON schema, so a JSON schema validator can check them.
type description struct {
	document   map[string]any
	operations map[string]operation // by "GET /v2/tasks/{id}"
	compiler   *jsonschema.Compiler
	mu         sync.Mutex
	seen       map[string]bool // "GET /v2/tasks 200" is true if such an answer was validated
	schemas    map[string]*jsonschema.Schema
}

type operation struct {
	path      *regexp.Regexp
	pointer   string // in the document
	responses map[string]any
}

// described is parsed once. Every answer in every test is checked against it.
var described = sync.OnceValues(func() (*description, error) {
	var doc map[string]any
	if err := yaml.Unmarshal([]byte(api.OpenAPI()), &doc); err != nil {
		return nil, err
	}
	b, err := json.Marshal(doc)
	if err != nil {
		return nil, err
	}
	plain, err := jsonschema.UnmarshalJSON(bytes.NewReader(b))
	if err != nil {
		return nil, err
	}
	d := &description{document: plain.(map[string]any), operations: make(map[string]operation), compiler: jsonschema.NewCompiler(), schemas: make(map[string]*jsonschema.Schema), seen: make(map[string]bool)}
	d.compiler.DefaultDraft(jsonschema.Draft2020)
	if err := d.compiler.AddResource("openapi.json", plain); err != nil {
		return nil, err
	}
	for path, item := range doc["paths"].(map[string]any) {
		pattern := regexp.MustCompile(`\\\{[a-z]+\\\}`).ReplaceAllString(regexp.QuoteMeta(path), `[^/]+`)
		for method, op := range item.(map[string]any) {
			if method == "parameters" {
				continue
			}
			d.operations[strings.ToUpper(method)+" "+path] = operation{
				path:      regexp.MustCompile("^" + pattern + "$"),
				pointer:   "/paths/" + strictjson.Escape(path) + "/" + method,
				responses: op.(map[string]any)["responses"].(map[string]any),
			}
		}
	}
	return d, nil
})

// at compiles the schema at a JSON pointer.
func (d *description) at(pointer string) (*jsonschema.Schema, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.schemas[pointer]; s != nil {
		return s, nil
	}
	s, err := d.compiler.Compile("openapi.json#" + pointer)
	d.schemas[pointer] = s
	return s, err
}

// check validates a request and its answer: the status is documented, the body matches
// its schema, and no body was accepted that the schema forbids. Paths that are not in the
// document are not checked.
func (d *description) check(method, path, body string, a answer) error {
	path, _, _ = strings.Cut(path, "?")
	for name, op := range d.operations {
		if !strings.HasPrefix(name, method+" ") || !op.path.MatchString(path) || a.status == http.StatusInternalServerError {
			continue
		}
		response, ok := op.responses[strconv.Itoa(a.status)].(map[string]any)
		if !ok {
			return fmt.Errorf("%s returns status %d, which is not documented", name, a.status)
		}
		pointer := op.pointer + "/responses/" + strconv.Itoa(a.status)
		if ref, ok := response["$ref"].(string); ok {
			pointer = strings.TrimPrefix(ref, "#")
		}
		kind, _, _ := strings.Cut(a.header.Get("Content-Type"), ";")
		if err := errors.Join(d.typed(pointer, kind, a), d.explained(response, pointer, a)); err != nil {
			return fmt.Errorf("%s returns %d: %w", name, a.status, err)
		}
		d.mu.Lock()
		d.seen[name+" "+strconv.Itoa(a.status)] = true
		d.mu.Unlock()
		for line := range bytes.Lines(a.body) { // a document has one line
			if !strings.HasSuffix(kind, "json") {
				break
			}
			if err := d.fits(pointer+"/content/"+strictjson.Escape(kind)+"/schema", line); err != nil {
				return fmt.Errorf("%s returns %d %s: %w", name, a.status, line, err)
			}
		}
		if a.status < 300 && strings.HasSuffix(name, "/tasks") && method == http.MethodPost {
			return d.fits(op.pointer+"/requestBody/content/application~1json/schema", []byte(strings.ReplaceAll(body, `,"stdin":null`, "")))
		}
	}
	return nil
}

// object returns the part of the document at a JSON pointer.
func (d *description) object(pointer string) map[string]any {
	var at any = d.document
	for _, part := range strings.Split(strings.TrimPrefix(pointer, "/"), "/") {
		at = at.(map[string]any)[unescape(part)]
	}
	return at.(map[string]any)
}

// explained checks that the description of an error's status names the error's code.
func (d *description) explained(response map[string]any, pointer string, a answer) error {
	var p api.Problem
	if a.status < 400 || json.Unmarshal(a.body, &p) != nil || p.Code == "" {
		return nil
	}
	text, own := response["description"].(string)
	if !own {
		text, _ = d.object(pointer)["description"].(string)
	}
	if !strings.Contains(text, "`"+string(p.Code)+"`") {
		return fmt.Errorf("the description of this status does not name the code `%s`", p.Code)
	}
	return nil
}

// typed checks the content type of an answer, if the document has any for it.
func (d *description) typed(pointer, kind string, a answer) error {
	content, described := d.object(pointer)["content"].(map[string]any)
	if _, ok := content[kind]; described && len(a.body) > 0 && !ok {
		return fmt.Errorf("content type %q is not documented", kind)
	}
	return nil
}

func (d *description) fits(pointer string, body []byte) error {
	schema, err := d.at(pointer)
	if err != nil {
		return fmt.Errorf("schema at %s: %w", pointer, err)
	}
	v, err := jsonschema.UnmarshalJSON(bytes.NewReader(body))
	if err != nil {
		return err
	}
	return schema.Validate(v)
}

// documentedName returns the method and path of a route as openapi.yaml has them.
func documentedName(rt route) string {
	path := regexp.MustCompile(`:([a-z]+)`).ReplaceAllString(rt.path, "{$1}")
	if strings.HasPrefix(path, "/v1") {
		path = strings.TrimSuffix(path, "/") // described once, because generators make the same name of both
	}
	return rt.method + " " + path
}

func TestDescriptionNamesEveryRouteAndNoOther(t *testing.T) {
	d, err := described()
	if err != nil {
		t.Fatal(err)
	}
	routed := make(map[string]bool)
	for _, rt := range new(resources).routes() {
		name := documentedName(rt)
		routed[name] = true
		if _, ok := d.operations[name]; !ok {
			t.Errorf("%s is served but not documented", name)
		}
	}
	for name := range d.operations {
		if !routed[name] {
			t.Errorf("%s is documented but not served", name)
		}
	}
}

// Generators name functions after operation ids.
func TestEveryOperationHasAnIDOfItsOwn(t *testing.T) {
	d, err := described()
	if err != nil {
		t.Fatal(err)
	}
	owner := make(map[any]string)
	for path, item := range d.document["paths"].(map[string]any) {
		for method, op := range item.(map[string]any) {
			if method == "parameters" {
				continue
			}
			id := op.(map[string]any)["operationId"]
			if name := method + " " + path; id == nil || owner[id] != "" {
				t.Errorf("%s: the operation id %v is missing, or also that of %s", name, id, owner[id])
			} else {
				owner[id] = name
			}
		}
	}
}

func TestSchemasAreValid(t *testing.T) {
	d, err := described()
	if err != nil {
		t.Fatal(err)
	}
	var doc struct {
		Components struct{ Schemas map[string]any }
	}
	if err := yaml.Unmarshal([]byte(api.OpenAPI()), &doc); err != nil {
		t.Fatal(err)
	}
	if len(doc.Components.Schemas) < 20 {
		t.Errorf("got %d schemas", len(doc.Components.Schemas))
	}
	for name := range doc.Components.Schemas {
		if _, err := d.at("/components/schemas/" + name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestOutcomesAndCodesAreTheSameEverywhere(t *testing.T) {
	d, err := described()
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range []string{api.OutcomeExited, api.OutcomeTimedOut, api.OutcomeOOMKilled, api.OutcomeCancelled, api.OutcomeImageNotFound, api.OutcomeImageDenied,
		api.OutcomeImageUnavailable, api.OutcomeImageInvalid, api.OutcomePullTimedOut, api.OutcomeStartFailed, api.OutcomeQueueExpired, api.OutcomeDeadlineExceeded,
		api.OutcomeInterrupted, api.OutcomeNodeLost} {
		if err := d.fits("/components/schemas/Outcome", []byte(strconv.Quote(o))); err != nil {
			t.Errorf("%s: %v", o, err)
		}
	}
	if d.fits("/components/schemas/Outcome", []byte(`"lost"`)) == nil || d.fits("/components/schemas/Task", []byte(`{"id":"x"}`)) == nil {
		t.Error("the schemas accept invalid values")
	}
}

// unescape reverses strictjson.Escape.
func unescape(part string) string {
	return strings.ReplaceAll(strings.ReplaceAll(part, "~1", "/"), "~0", "~")
}
