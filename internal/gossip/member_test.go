package gossip

import (
	"strings"
	"testing"

	"github.com/hashicorp/memberlist"
)

// A node whose metadata was near the limit before an upgrade must still be able to gossip
// after it.
func TestWhatIsOnlyForPeopleMakesRoomInTheMetadata(t *testing.T) {
	m := Member{ID: "a1", Role: "agent", Zone: strings.Repeat("z", memberlist.MetaMaxSize-20), LogVersion: 3}
	if _, err := encode(m); err != nil {
		t.Fatal(err)
	}
	m.Problem, m.CertificateEnds = strings.Repeat("p", MaxProblem), 1<<40
	meta, err := encode(m)
	if err != nil {
		t.Fatal(err)
	}
	got, err := decode(meta)
	if err != nil || got.Problem != "" || got.CertificateEnds != 0 || got.LogVersion != 3 || got.Zone != m.Zone {
		t.Errorf("got %+v, %v, want everything except the problem and the expiry of the certificate", got, err)
	}
}
