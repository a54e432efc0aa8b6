package dashboard

import (
	"strings"
	"testing"
)

func TestBrowserIsChosenAsOnOtherCommandLines(t *testing.T) {
	for _, c := range []struct{ system, name, value, want string }{
		{"linux", "", "", ""},
		{"linux", "DISPLAY", ":0", "xdg-open|LINK"},
		{"linux", "BROWSER", "one --new-tab:two", "one|--new-tab|LINK"},
		{"darwin", "BROWSER", "one %s --private", "one|LINK|--private"},
		{"darwin", "", "", "open|LINK"},
		{"windows", "", "", "rundll32|url.dll,FileProtocolHandler|LINK"},
	} {
		vars := func(name string) (string, bool) { return map[string]string{c.name: c.value}[name], name == c.name }
		if got := strings.Join(browserCommand(vars, c.system, "LINK"), "|"); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
