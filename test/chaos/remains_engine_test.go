package main

import (
	"slices"
	"testing"
)

func TestInnerMountsGoFirst(t *testing.T) {
	text := "20 1 254:0 / / rw - ext4 /dev/vda rw\n21 20 0:5 / /tmp/ecsx1/a rw - tmpfs none rw\n22 21 0:6 / /tmp/ecsx1/a/b rw - overlay none rw\n23 20 0:7 / /tmp/other rw - tmpfs none rw\n"
	if got, want := mountsUnder(text, "/tmp/ecsx"), []string{"/tmp/ecsx1/a/b", "/tmp/ecsx1/a"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
