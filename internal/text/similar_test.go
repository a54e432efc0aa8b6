package text

import "testing"

func TestOnlySimilarNamesAreProposed(t *testing.T) {
	names := []string{"command", "env", "image", "memory", "user"}
	for name, want := range map[string]string{
		"comand": "command", "memroy": "memory", "images": "image", "envs": "env", "colour": "", "e": "", "at": "", "": "",
		"a name that is much longer than all of them": "",
	} {
		if got := Similar(name, names); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}
