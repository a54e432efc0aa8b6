package settings

import (
	"fmt"
	"testing"
)

func TestProxiesAreAddressesOrPrefixes(t *testing.T) {
	if got, err := parsePrefixes([]string{"127.0.0.1", "10.1.0.0/16", "fd00::/8"}); err != nil || fmt.Sprint(got) != "[127.0.0.1/32 10.1.0.0/16 fd00::/8]" {
		t.Errorf("got %v, %v", got, err)
	}
	for _, bad := range []string{"", "localhost", "10.0.0.0/33", "10.0.0.1:80"} {
		if _, err := parsePrefixes([]string{bad}); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestTheSettingsForE2BAreChecked(t *testing.T) {
	s := DefaultE2B()
	if _, err := s.Request(s.Image, nil, nil); err != nil {
		t.Error(err)
	}
	s.Isolation = "vm"
	if _, err := s.Request(s.Image, nil, nil); err == nil {
		t.Error("an unknown isolation is accepted")
	}
}

func TestDaysAreStoredAsHoursWhichEveryReleaseReads(t *testing.T) {
	if _, texts, err := parse(map[string]string{"upgrade_finalize_after": "1.5d"}); err != nil || texts["upgrade_finalize_after"] != "36h0m0s" {
		t.Errorf("got %q, %v", texts["upgrade_finalize_after"], err)
	}
}
