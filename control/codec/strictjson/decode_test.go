package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"ecs/internal/task"
)

func TestStrictDecoderNamesEveryFault(t *testing.T) {
	deep := func(n int) string { return strings.Repeat(`{"a":`, n) + "1" + strings.Repeat("}", n) }
	for _, tc := range []struct {
		name, body string
		pointers   string // of all faults, in their order
		detail     string // part of the first fault's text
	}{
		{"empty", "", "", "is empty"},
		{"white space", " \n", "", "is empty"},
		{"a word", `hello`, "", "invalid JSON"},
		{"cut", `{"a": {"b": [1, 2`, "/a/b", "incomplete"},
		{"comma at the end", `{"a": [1,]}`, "/a/1", "invalid JSON"},
		{"no quotes", `{a: 1}`, "", "invalid JSON"},
		{"single quotes", `{'a': 1}`, "", "invalid JSON"},
		{"trailing document", `{"a":1} {"b":2}`, "", "data after the end"},
		{"trailing rubbish", `{"a":1} x`, "", "invalid JSON"},
		{"comment", `{"a":1} // x`, "", "invalid JSON"},
		{"NaN", `{"a":NaN}`, "/a", "invalid JSON"},
		{"duplicates", `{"a":1,"b":{"c":1,"c":2},"a":3}`, "/b/c /a", "duplicate"},
		{"duplicate through an escape", `{"a":1,"\u0061":2}`, "/a", "duplicate"},
		{"invalid UTF-8 in a value", "{\"a\":[\"x\xff\"]}", "/a/0", "not UTF-8"},
		{"invalid UTF-8 in a name", "{\"a\":{\"x\xff\":1}}", "/a", "not UTF-8"},
		{"half surrogate", `{"a":"\ud800"}`, "/a", "surrogate"},
		{"half surrogate before text", `{"a":"\ud800x"}`, "/a", "surrogate"},
		{"second half alone", `{"a":"\udc00"}`, "/a", "surrogate"},
		{"two first halves", `{"a":"\ud800\ud800"}`, "/a", "surrogate"},
		{"raw newline", "{\"a\":\"x\ny\"}", "/a", "invalid JSON"},
		{"too deep", deep(33), strings.Repeat("/a", 32), "more than 32"},
		{"slash and tilde in a name", `{"a/b":{"c~d":{"e":1,"e":2}}}`, "/a~1b/c~0d/e", "duplicate"},
	} {
		f := new(Faults)
		_, ok := Decode([]byte(tc.body), f)
		var pointers []string
		for _, fault := range f.List {
			pointers = append(pointers, fault.Pointer)
		}
		if got := strings.Join(pointers, " "); len(f.List) == 0 || got != tc.pointers || !strings.Contains(f.List[0].Detail, tc.detail) {
			t.Errorf("%s: got %v, %+v, want %q with %q", tc.name, ok, f.List, tc.pointers, tc.detail)
		}
		if duplicate := strings.Contains(tc.detail, "duplicate"); ok != duplicate {
			t.Errorf("%s: got ok %v, want %v: the rest is readable only after a duplicate", tc.name, ok, duplicate)
		}
		var e *task.Error
		if err := f.Err(); !errors.As(err, &e) || !ok && e.Code != task.CodeBadRequest {
			t.Errorf("%s: got %v, want bad_request", tc.name, err)
		}
	}
	for _, body := range []string{deep(32), `"\ud83d\ude00"`, `"\\ud800"`, `{"a":"\u00e9"}`, ` {"a" : [ 1 , -2.5e3 , true , null ] } `} {
		f := new(Faults)
		if _, ok := Decode([]byte(body), f); !ok || len(f.List) > 0 {
			t.Errorf("%.40s: got %+v, want no fault", body, f.List)
		}
	}
}

func TestCanonicalFormIgnoresOrderAndSpace(t *testing.T) {
	form := func(body string) string {
		f := new(Faults)
		root, ok := Decode([]byte(body), f)
		if !ok {
			t.Fatalf("%s: %+v", body, f.List)
		}
		return string(Canonical("v2", root))
	}
	if a, b := form(`{"a":1,"b":["x",true,null]}`), form("{ \"b\" : [ \"\\u0078\", true , null ],\n\"a\": 1 }"); a != b {
		t.Errorf("got %s and %s, want them equal", a, b)
	}
	seen := make(map[string]string)
	for _, body := range []string{`{}`, `[]`, `null`, `"null"`, `{"a":1}`, `{"a":"1"}`, `{"a":[1]}`, `{"a":[1,1]}`, `{"a":[11]}`, `{"a":["1,1"]}`,
		`{"a":["1","1"]}`, `{"a":true}`, `{"a":"true"}`, `{"a":{"b":1}}`, `{"a":{},"b":1}`, `[["a"],"b"]`, `[["a","b"]]`} {
		if other, taken := seen[form(body)]; taken {
			t.Errorf("%s and %s have the same form %s", body, other, form(body))
		}
		seen[form(body)] = body
	}
}

// FuzzDecode checks that the decoder accepts only valid JSON and returns the same values
// as encoding/json.
func FuzzDecode(f *testing.F) {
	for _, s := range []string{`{"a":[1,"x",true,null]}`, `{"a":1,"a":2}`, "\"\xff\"", `"\ud800\udc00"`, `[[[[]]]]`, `1e400`, `{"a":{"b":"\\"}}`, ` `} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		faults := new(Faults)
		root, ok := Decode(body, faults)
		if !ok {
			if len(faults.List) == 0 {
				t.Fatalf("%q: refused without a fault", body)
			}
			return
		}
		if !json.Valid(body) {
			t.Fatalf("%q: accepted, but is not valid JSON", body)
		}
		if len(faults.List) > 0 {
			return // duplicates: encoding/json keeps the last one
		}
		dec := json.NewDecoder(bytes.NewReader(body))
		dec.UseNumber()
		var want any
		if err := dec.Decode(&want); err != nil {
			t.Fatalf("%q: %v", body, err)
		}
		if got := plain(root); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %#v, want %#v", body, got, want)
		}
	})
}

// plain converts a decoded value to the types of encoding/json.
func plain(v Value) any {
	switch v.Kind {
	case Boolean:
		return v.Truth
	case Number:
		return json.Number(v.Text)
	case Text:
		return v.Text
	case Array:
		list := make([]any, len(v.Items))
		for i, item := range v.Items {
			list[i] = plain(item)
		}
		return list
	case Object:
		m := make(map[string]any)
		for _, member := range v.Members {
			m[member.Name] = plain(member.Value)
		}
		return m
	}
	return nil
}

func TestALongNameOverManyValuesIsRefused(t *testing.T) {
	values := "[" + strings.Repeat("0,", 130_000) + "0]"
	if _, ok := Decode([]byte(`{"command":`+values+"}"), new(Faults)); !ok {
		t.Error("the largest body with a short name was refused")
	}
	if _, ok := Decode([]byte(`{"`+strings.Repeat("n", 1000)+`":`+values+"}"), new(Faults)); ok {
		t.Error("a body that takes 130 MB was decoded")
	}
}
