package schedules

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestPeopleSeeTheNamesOfKeys(t *testing.T) {
	const id = "8c29be1cc67ddcb952afbba1146f68e3"
	var all []api.Schedule
	if err := json.Unmarshal([]byte(`[{"name":"own","owner":"`+id+`","key_name":"ci\u001b"},
		{"name":"shared","owner":"team:web","submitted_by":"`+id+`","key_name":"ci"},
		{"name":"unnamed","owner":"`+id+`"}]`), &all); err != nil {
		t.Fatal(err)
	}
	for i, want := range []struct{ inList, shown string }{
		{" (8c29be1c)", " (8c29be1c)"}, {"team:web", "ci (8c29be1c)"}, {id, id},
	} {
		var list, sheet bytes.Buffer
		if err := table(all[i:i+1], true).Print(&list); err != nil || !strings.Contains(list.String(), want.inList) {
			t.Errorf("got %v and\n%s\nwant %q", err, &list, want.inList)
		}
		if err := show(&sheet, &all[i]); err != nil || !strings.Contains(sheet.String(), want.shown) {
			t.Errorf("got %v and\n%s\nwant %q", err, &sheet, want.shown)
		}
		if both := list.String() + sheet.String(); strings.Contains(both, "\x1b") {
			t.Errorf("got %q, want no control character", both)
		}
	}
}
