package strictjson

import (
	"bytes"
	"encoding/json"
	"reflect"
	"testing"
	"unicode/utf8"
)

// FuzzValidTokens checks that validTokens returns the same tokens and offsets as
// json.Decoder for valid JSON.
func FuzzValidTokens(f *testing.F) {
	for _, s := range []string{`{"a":[1,"x",true,null,false],"b":{}}`, ` [ ] `, "{\n\t\"a\\\"\\\\\" : -1.5e+3 ,\r\"\":\"\\u00e9\\ud83d\\ude00\"}", `"\ud800"`,
		`7`, `"a,b:c]}"`, `[[],[[]],{"a":{"b":[{}]}}]`, `1e400`, `[1 ,2]`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if !utf8.Valid(body) {
			return // the decoder refuses it anyway
		}
		got, ok := tokensOf(body).(*validTokens)
		if ok != json.Valid(body) {
			t.Fatalf("%q: treated as valid: %v", body, ok)
		}
		if !ok {
			return
		}
		want := json.NewDecoder(bytes.NewReader(body))
		want.UseNumber()
		for {
			if got.More() != want.More() {
				t.Fatalf("%q: at byte %d More returns %v", body, got.InputOffset(), got.More())
			}
			a, errA := got.Token()
			b, errB := want.Token()
			if !reflect.DeepEqual(a, b) || errA != errB || got.InputOffset() != want.InputOffset() && errA == nil {
				t.Fatalf("%q: got %#v, %v up to byte %d, want %#v, %v up to %d", body, a, errA, got.InputOffset(), b, errB, want.InputOffset())
			}
			if errA != nil {
				return
			}
		}
	})
}
