package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ecs/control/peer"
	"ecs/control/publictls"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
)

func TestACertificateThatEndsSoonIsAWarningAndAnExpiredOneIsRed(t *testing.T) {
	now := time.Now()
	var end time.Time
	s := &Reporter{cfg: Config{ID: "c1", Name: "m1", NotAfter: func() time.Time { return end }}}
	end = now.Add(8 * 24 * time.Hour)
	if c, all := s.checkCertificates(); !c.OK || len(all) > 0 {
		t.Errorf("8 days before its end: got %+v, %q, want nothing", c, all)
	}
	end = now.Add(6 * 24 * time.Hour)
	remedy := []string{"control node m1", end.UTC().Format(time.RFC3339), "ecsctl ca issue --role control --id c1"}
	c, all := s.checkCertificates()
	if !c.OK || len(all) != 1 || !holds(all[0], remedy) {
		t.Errorf("6 days before its end: got %+v, %q, want it green and a warning with %q", c, all, remedy)
	}
	end = now.Add(-time.Minute)
	remedy[1] = "expired at " + end.UTC().Format(time.RFC3339)
	if c, all := s.checkCertificates(); c.OK || len(all) > 0 || !holds(c.Detail, remedy) {
		t.Errorf("after its end: got %+v, %q, want it red with %q", c, all, remedy)
	}
}

func TestCertificatesOfOtherNodesThatEndAreNamed(t *testing.T) {
	now := time.Now()
	s := New(Config{ID: "c1", Name: "m1", Peers: peer.NewClient(nil, state.NewStore(state.Limits{}), nil, nil, nil)})
	ends := func(days int) int64 { return now.Add(time.Duration(days) * 24 * time.Hour).Unix() }
	members := []gossip.Member{{ID: "c1", Role: "control", CertificateEnds: ends(1)}, {ID: "c2", Name: "m2", Role: "control", CertificateEnds: ends(1)},
		{ID: "a1", Role: "agent", CertificateEnds: ends(-1)}, {ID: "a2", Role: "agent", CertificateEnds: ends(30)}, {ID: "a3", Role: "agent"}}
	got := s.othersEnding(members, now)
	if len(got) != 2 || !holds(got[0], []string{"control node m2 expires"}) || !holds(got[1], []string{"agent node a1 expired", "--role agent --id a1"}) {
		t.Errorf("got %q, want m2 and a1", got)
	}
	for i := range 100 {
		members = append(members, gossip.Member{ID: fmt.Sprint("b", i), Role: "agent", CertificateEnds: ends(1)})
	}
	if got := s.othersEnding(members, now); len(got) != mostEnding+1 || !holds(got[mostEnding], []string{"82 more"}) {
		t.Errorf("got %d warnings, want %d and how many more", len(got), mostEnding)
	}
}

func holds(text string, parts []string) bool {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return false
		}
	}
	return true
}

func TestHealthFailsWithAnExpiredPublicCertificate(t *testing.T) {
	s := &Reporter{cfg: Config{PublicNotAfter: publicSource(t, -time.Minute).NotAfter}}
	if c, _ := s.checkCertificates(); c.OK || c.Detail == "" {
		t.Errorf("got %+v, want it to fail", c)
	}
	s.cfg.PublicNotAfter = publicSource(t, time.Minute).NotAfter
	if c, _ := s.checkCertificates(); !c.OK {
		t.Errorf("got %+v, want it to pass", c)
	}
}

// publicSource returns a source with a certificate of its own.
func publicSource(t *testing.T, ttl time.Duration) *publictls.Source {
	t.Helper()
	dir := t.TempDir()
	ca, err := clusterfiles.Init(dir, "test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := clusterfiles.IssueNode(ca, pki.Identity{Cluster: "test", Role: pki.RoleControl, ID: "c1"}, dir, []string{"127.0.0.1"}, time.Now(), ttl); err != nil {
		t.Fatal(err)
	}
	s, _, err := publictls.New(publictls.Config{Pairs: []publictls.Pair{{Cert: dir + "/" + clusterfiles.NodeCert, Key: dir + "/" + clusterfiles.NodeKey}}})
	if err != nil {
		t.Fatal(err)
	}
	return s
}
