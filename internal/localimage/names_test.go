package localimage

import (
	"strings"
	"testing"

	refs "github.com/distribution/reference"
)

func fullName(t *testing.T, image string) string {
	t.Helper()
	name, err := refs.ParseNormalizedNamed(image)
	if err != nil {
		t.Fatal(err)
	}
	return refs.TagNameOnly(name).String()
}

func TestWhichImagesTheSettingNames(t *testing.T) {
	for setting, want := range map[string]struct{ named, others string }{
		"":                     {"", "app r.test/app:1"},
		"deny":                 {"", "app deny"},
		"allow":                {"app r.test:5000/a/b:1", ""},
		"*":                    {"app r.test:5000/a/b:1", ""},
		"app":                  {"app app:1 library/app:2 index.docker.io/app", "apps team/app r.test/app app/x"},
		"app:1,b:2":            {"docker.io/library/app:1 b:2", "app app:10 app:2"},
		"app:1.*":              {"app:1.2", "app:1 app:102"},
		"index.docker.io/app":  {"app", "team/app"},
		"docker.io/*":          {"app team/app", "r.test/app"},
		"team/*":               {"team/app team/a/b:1", "team teams/app r.test/team/app"},
		"localhost/app":        {"localhost/app:1", "app docker.io/localhost/app"},
		"r.test:5000/app":      {"r.test:5000/app:1", "r.test/app r.test:5000/app2 rxtest:5000/app"},
		"r.test:*/app:stable":  {"r.test:5000/app:stable", "r.test:5000/app"},
		"*:public,*/team/tool": {"app:public r.test/a:public r.test/team/tool team/tool", "app r.test/public"},
	} {
		names, err := Parse(strings.FieldsFunc(setting, func(r rune) bool { return r == ',' }))
		if err != nil {
			t.Fatal(err)
		}
		for wanted, all := range map[bool]string{true: want.named, false: want.others} {
			for image := range strings.FieldsSeq(all) {
				if got := names.HasTag(fullName(t, image)); got != wanted {
					t.Errorf("%q names %s: got %t", setting, image, got)
				}
			}
		}
	}
}

func TestBadNamesOfLocalImagesAreRefused(t *testing.T) {
	hash := strings.Repeat("ab", 32)
	for _, entry := range []string{"App", "app 1", "app:", "app?", "app@sha256:" + hash, hash, "sha256:" + hash, "deny"} {
		if _, err := Parse([]string{"good", entry}); err == nil || !strings.Contains(err.Error(), entry) {
			t.Errorf("%s: got %v, want an error that names it", entry, err)
		}
	}
}

func FuzzLocalNames(f *testing.F) {
	for _, seed := range []string{"app", "r.test:5000/a/b:1", "index.docker.io/a", "Host/a", "[::1]:5000/a", "a/*:*"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, entry string) {
		names, err := Parse([]string{entry})
		if err != nil || entry == denyAll || strings.Contains(entry, "*") {
			return
		}
		if !names.HasTag(fullName(t, entry)) {
			t.Errorf("%q does not name itself", entry)
		}
	})
}
