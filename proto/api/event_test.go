package api

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// FuzzOutputEvent compares the quick way to read an event with that of encoding/json.
func FuzzOutputEvent(f *testing.F) {
	for _, data := range []string{"", "aGk=", `\n`, `a","b":"c`, `a"}`, strings.Repeat("A", 1000)} {
		f.Add(fmt.Sprintf(`{"attempt":1,"stream":"stdout","offset":5,"encoding":"base64","data":"%s"}`, data))
		f.Add(fmt.Sprintf(`{"attempt":1,"stream":"stdout","offset":5,"encoding":"utf-8","data":"%s"}`, data))
	}
	f.Add(`{"stream":"\"encoding\":\"base64\",\"data\":\"","data":"x"}`)
	f.Add(`{"encoding":"base64","data":"}`)
	f.Add(`{"dAtA":"","encoding":"base64","data":"0"}`)
	f.Fuzz(func(t *testing.T, text string) {
		want := new(OutputEvent)
		if json.Unmarshal([]byte(text), want) != nil {
			return // the quick way may accept more
		}
		e := Event{Type: EventOutput}
		if ok, err := e.fill(text); !ok || err != nil || !reflect.DeepEqual(e.Output, want) {
			t.Errorf("%s: got %+v, %v, want %+v", text, e.Output, err, want)
		}
	})
}
