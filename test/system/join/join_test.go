package join

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

// One command makes a new machine a control node with all the files and settings of the
// first.
func TestAControlNodeGetsAllThatItNeeds(t *testing.T) {
	t.Parallel()
	first := newCluster(t, "key_rate: 77\naudit_argv: true\ntrusted_proxies: [10.1.2.3, 10.9.0.0/16]\n")
	second := newNode(t)
	second.set("audit_argv: false\n")
	second.start()
	token := first.token("control")
	second.joins(token, first.url())
	for _, name := range []string{"ca.crt", "ca.key", "gossip.key", "seal.key"} {
		want, err := os.ReadFile(first.in("etc/" + name))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(second.in("etc/" + name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s: got %d bytes, %v, want the file of the first node", name, len(got), err)
		}
		if info, err := os.Stat(second.in("etc/" + name)); err == nil && name != "ca.crt" && info.Mode().Perm() != 0o600 {
			t.Errorf("%s: got mode %o", name, info.Mode().Perm())
		}
	}
	text, err := os.ReadFile(second.in("etc/control.cluster.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"key_rate: 77\n", "audit_argv: true\n", "trusted_proxies: 10.1.2.3,10.9.0.0/16\n", "bootstrap_expect: 0\n", "127.0.0.1:" + first.gossip} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the cluster's settings lack %q:\n%s", want, text)
		}
	}
	if out, code := second.join(token, first.url()); code != 0 || !strings.Contains(out, "is already a member of the cluster joined") {
		t.Errorf("again: got %d %s", code, out)
	}
	// It can admit others, like the first node, and passes on the settings.
	third := newNode(t)
	third.start()
	third.joins(first.token("control"), second.url())
	if text, err := os.ReadFile(third.in("etc/control.cluster.yaml")); err != nil || !strings.Contains(string(text), "key_rate: 77\n") || !strings.Contains(string(text), "audit_argv: false\n") {
		t.Errorf("got %s, %v, want the second node's settings", text, err)
	}
}
