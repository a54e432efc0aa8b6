package released

import (
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"
)

// lost lists everything in want that is missing in got. Additional fields in got are
// allowed, because later versions may add some.
func lost(at string, want, got any) (faults []string) {
	switch want := want.(type) {
	case map[string]any:
		object, _ := got.(map[string]any)
		for name, value := range want {
			has, there := object[name]
			if !there {
				faults = append(faults, fmt.Sprintf("%s/%s: gone, was %v", at, name, value))
				continue
			}
			if name == "transfer_ms" && transferIsDivided(want, object) {
				continue
			}
			if (name == "transfer_ms" || name == "queued_ms") && transferIsQueued(want, object) {
				continue
			}
			faults = append(faults, lost(at+"/"+name, value, has)...)
		}
		slices.Sort(faults)
		return faults
	case []any:
		list, _ := got.([]any)
		if len(list) != len(want) {
			return []string{fmt.Sprintf("%s: got %d elements, want %d", at, len(list), len(want))}
		}
		for i := range want {
			faults = append(faults, lost(fmt.Sprintf("%s/%d", at, i), want[i], list[i])...)
		}
		return faults
	}
	if !reflect.DeepEqual(want, got) {
		return []string{fmt.Sprintf("%s: got %v, want %v", at, got, want)}
	}
	return nil
}

// transferIsDivided reports whether the new steps among a task's times make up for its shorter transfer. Releases up to
// 1.4.0 counted such steps, for example the backoff before a retry, as transfer.
func transferIsDivided(want, got map[string]any) bool {
	rest := want["transfer_ms"].(float64)
	for name, ms := range got {
		if _, old := want[name]; !old || name == "transfer_ms" {
			rest -= ms.(float64)
		}
	}
	return math.Abs(rest) < 0.01
}

// transferIsQueued reports whether a task that never had a node has its whole wait as queued. Releases up to 1.4.0
// counted that wait as transfer.
func transferIsQueued(want, got map[string]any) bool {
	neverPlaced := want["placed_ms"] == nil && want["queued_ms"] == 0.0
	return neverPlaced && got["queued_ms"] == want["transfer_ms"] && got["transfer_ms"] == 0.0
}

// asJSON converts a value to its JSON form: maps, lists and plain values.
func asJSON(t *testing.T, v any) any {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	var plain any
	if err := json.Unmarshal(text, &plain); err != nil {
		t.Fatal(err)
	}
	return plain
}
