package compare

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/replica"
	ecsv1 "ecs/proto/ecs/v1"
)

func TestOnlyAMajorityOfTheVotersProvesAHashWrong(t *testing.T) {
	// Each letter is a node's hash, and a dash a node without one. Nodes after the space have no
	// vote. The results are equal, different, undecided and skipped.
	for hashes, want := range map[string]string{
		"aaa": "eee", "aab": "eed", "baa": "dee", "abc": "uuu", "aa-": "ees", "ab-": "uus", "a--": "sss", "---": "sss",
		"aa---": "eesss", "aab--": "uuuss", "aaabb": "eeedd", "aa- b": "eesd", "ab- aa": "uusuu", "a b": "ed", "a a": "ee",
	} {
		var members []replica.Voter
		var given [][]byte
		voter := true
		for _, h := range []byte(hashes) {
			if h == ' ' {
				voter = false
				continue
			}
			members = append(members, replica.Voter{ID: string(rune('0' + len(members))), Voter: voter})
			if given = append(given, nil); h != '-' {
				given[len(given)-1] = []byte{h}
			}
		}
		found, got := judge(members, given), []byte(strings.Repeat("?", len(members)))
		for result, ids := range map[byte][]string{'e': found.GetEqual(), 'd': found.GetDifferent(), 'u': found.GetUndecided(), 's': found.GetSkipped()} {
			for _, id := range ids {
				got[id[0]-'0'] = result
			}
		}
		if string(got) != want {
			t.Errorf("%s: got %s, want %s", hashes, got, want)
		}
	}
}

func TestANodeOfAnotherReleaseGivesNoHash(t *testing.T) {
	_, err := New(Config{Version: "1.1"}).Hash(t.Context(), &ecsv1.HashRequest{Version: "1.0"})
	if err == nil || !strings.Contains(err.Error(), "1.0") {
		t.Errorf("got %v, want a refusal that names the versions", err)
	}
}

func TestHashingIsPacedAndCanBeCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		w, written := &paced{ctx: ctx, to: io.Discard}, 0
		for chunk := make([]byte, 64<<10); ; written += len(chunk) {
			if _, err := w.Write(chunk); err != nil {
				break
			}
		}
		if written < 30<<20 || written > 35<<20 {
			t.Errorf("got %d MiB in 10 s, want about 3 MiB/s", written>>20)
		}
	})
}
