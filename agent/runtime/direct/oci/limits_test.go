package oci

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

// limited returns the configuration that Docker would write for the limits l. swapJSON is the field for the swap limit,
// or is empty. An N in swapJSON is replaced by l.MemorySwap. extraJSON is appended to the "resources" object.
func limited(t *testing.T, l Limits, swapJSON, extraJSON string) *config {
	t.Helper()
	c, err := parseConfig(fmt.Appendf(nil, `{"mounts":[{"destination":"/dev","options":["size=65536k"]},{"destination":"/dev/shm","options":["noexec","size=%d"]}],
		"linux":{"resources":{"devices":[{"allow":false}],"memory":{"limit":%d,%s"disableOOMKiller":false},
		"cpu":{"shares":%d,"quota":%d,"period":100000},"pids":{"limit":%d}%s}}}`,
		l.Shm, l.Memory, strings.Replace(swapJSON, "N", fmt.Sprint(l.MemorySwap), 1),
		l.CPUShares, l.NanoCPUs/10_000, l.Pids, extraJSON))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

var usual = Limits{Memory: 256 << 20, MemorySwap: 256 << 20, CPUShares: 256, NanoCPUs: 1e9, Pids: 272, Shm: 256 << 20}

func TestCopiesHaveTheirOwnLimits(t *testing.T) {
	other := Limits{Memory: 1<<40 + 1, MemorySwap: 1<<40 + 2, CPUShares: 2, NanoCPUs: 384e9, Pids: 17, Shm: 4097}
	// The engine writes a swap limit of -1, or none at all, if the kernel does not account for swap.
	for _, swap := range []string{`"swap":N,`, `"swap":-1,`, ""} {
		reference := limited(t, usual, swap, "")
		got, want := reference.withLimits(other), limited(t, other, swap, "")
		if !sameJSON(got.linux, want.linux) || !sameJSON(got.mounts, want.mounts) {
			t.Errorf("got %s and %s, want %s and %s", got.linux, got.mounts, want.linux, want.mounts)
		}
		if err := reference.checkLimits(usual); err != nil {
			t.Errorf("after a copy was made: %v", err)
		}
	}
}

func TestUnknownWaysToSetLimitsAreNotCopied(t *testing.T) {
	moreShm := usual
	moreShm.Shm++
	for _, c := range []*config{limited(t, usual, `"swap":1,`, ""), limited(t, moreShm, "", ""), limited(t, usual, "", `,"unified":{"memory.high":"1"}`)} {
		if err := c.checkLimits(usual); !errors.As(err, new(Unsupported)) {
			t.Errorf("%s and %s: got %v", c.linux, c.mounts, err)
		}
	}
}
