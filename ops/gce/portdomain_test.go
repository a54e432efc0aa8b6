package gce

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/internal/pki"
	gcefake "ecs/test/fake/gce"
)

const withPortCert = `, "port_cert": "w.crt", "port_key": "w.key"`

// writeWildcard writes a new certificate for *.ports.test beside a deployment, and returns its key.
func writeWildcard(t *testing.T, dir string) []byte {
	t.Helper()
	ca, err := pki.NewCA("browsers", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.IssuePublic([]string{"*.ports.test"}, time.Now(), time.Hour)
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "w.crt"), cert, 0o600), os.WriteFile(filepath.Join(dir, "w.key"), key, 0o600)); err != nil {
		t.Fatal(err)
	}
	return key
}

func TestAPortDomainIsCheckedBeforeAnythingIsCreated(t *testing.T) {
	c, p, dir := newCloud(t, gcefake.Config{}), packages(t, "1.0"), t.TempDir()
	writeWildcard(t, dir)
	for keys, want := range map[string]string{
		`, "port_domain": "https://ports.test"`:                                  "without a scheme",
		`, "port_domain": "ports.test:8443"`:                                     "or a port",
		`, "port_domain": "localhost"`:                                           "of your own",
		`, "port_domain": "ports.test", "api_domain": "api.ports.test"`:          "the site ports.test",
		`, "port_domain": "ports.test", "docs_domain": "docs.ports.test"`:        "the site ports.test",
		`, "port_domain": "ports.test"`:                                          "requires port_cert",
		`, "port_domain": "other.test", "api_cert": "w.crt", "api_key": "w.key"`: "requires port_cert",
		`, "port_domain": "ports.test", "port_cert": "w.crt"`:                    "must be set together",
		`, "port_domain": "ports.test", "port_key": "-----BEGIN"`:                "a file's content",
		`, "port_domain": "a.ports.test"` + withPortCert:                         "must be for *.a.ports.test",
		withPortCert: "requires port_domain",
	} {
		d, err := Parse([]byte(`{"project": "demo-project", "region": "europe-west1"`+keys+`}`), filepath.Join(dir, "deployment.json"))
		if err == nil {
			_, err = c.manager(d).Create(t.Context(), p, false)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", keys, err, want)
		}
	}
	if left := c.Leftovers(); len(left) > 0 {
		t.Errorf("created: %v", left)
	}
}

func TestTheCertificateOfTheAPIMayHaveTheWildcard(t *testing.T) {
	d := deployment(t, `, "port_domain": "ports.test", "api_cert": "w.crt", "api_key": "w.key"`)
	writeWildcard(t, filepath.Dir(d.Path))
	if _, err := d.PublicFiles(""); err != nil {
		t.Error(err)
	}
}

func TestTheWildcardCertificateReachesTheBucketAndIsRenewed(t *testing.T) {
	c, p := newCloud(t, gcefake.Config{}), packages(t, "1.0")
	d := deployment(t, `, "port_domain": "*.Ports.test"`+withPortCert)
	for _, renewed := range []bool{false, true} {
		key, m := writeWildcard(t, filepath.Dir(d.Path)), c.manager(d)
		if _, err := m.Create(t.Context(), p, false); err != nil {
			t.Fatal(err)
		}
		if got, err := m.store.read(t.Context(), d.controlBucket(), "files/port.key"); err != nil || !bytes.Equal(got, key) {
			t.Errorf("the control nodes' bucket does not have the key: %v", err)
		}
		const want = "port_cert: /etc/ecs/port.crt\nport_domain: ports.test\nport_key: /etc/ecs/port.key\n"
		if got, err := m.store.read(t.Context(), d.controlBucket(), settingsFile); err != nil || !strings.Contains(string(got), want) {
			t.Errorf("got the settings %s, %v", got, err)
		}
		if said := c.output(); strings.Contains(said, "ecsctl dep upgrade") != renewed {
			t.Errorf("want only a renewal to ask for an upgrade:\n%s", said)
		}
	}
	if got := d.Public.Domains(); !slices.Equal(got, []string{"*.ports.test"}) {
		t.Errorf("got DNS records for %q", got)
	}
}
