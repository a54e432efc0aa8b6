//go:build full

package machines

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"google.golang.org/api/compute/v1"

	gcefake "ecs/test/fake/gce"
)

// script serves its own body as a health check would have it, until the machine ends. What it
// appends to a file shows how often it has run.
const script = `#!/bin/sh
test "$ECS_GOOGLE_ENDPOINT" = "%s" || exit 1
echo boot >>/var/boots
mkdir -p /run/w
hostname >/run/w/name
touch /run/w/healthz
ip address show eth0 | grep -o 'inet [0-9.]*' >/run/w/address
systemd-run --unit=web perl -MIO::Socket::INET -e '
	my $s = IO::Socket::INET->new(LocalPort => 80, Listen => 9, ReuseAddr => 1);
	while (my $c = $s->accept) { my $l = <$c>; my ($p) = $l =~ m{ /(\w*)}; while (<$c> =~ /\S/) {}
		if (open my $f, "<", "/run/w/$p") { print $c "HTTP/1.0 200 OK\r\n\r\n", <$f> } else { print $c "HTTP/1.0 404 Not Found\r\n\r\n" } close $c }'
`

func newCloud(t *testing.T) *Cloud {
	t.Helper()
	c, err := New(t.Context(), Config{Project: "p", ProjectNumber: 7, Log: func(line string) { t.Log(line) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	c.Serve(http.NotFoundHandler())
	return c
}

// start boots a machine that runs script.
func start(t *testing.T, c *Cloud, name string) *compute.Instance {
	t.Helper()
	text := fmt.Sprintf(script, c.Endpoint())
	i := &compute.Instance{Name: name, Id: 1, Zone: "zones/europe-west1-b", NetworkInterfaces: []*compute.NetworkInterface{{}},
		Metadata:   &compute.Metadata{Items: []*compute.MetadataItems{{Key: "startup-script", Value: &text}}},
		Scheduling: &compute.Scheduling{ProvisioningModel: "SPOT"}}
	if err := c.Start(t.Context(), i); err != nil {
		t.Fatal(err)
	}
	return i
}

// TestMachinesOfInstances has two instances behind a forwarding rule, and takes one away.
func TestMachinesOfInstances(t *testing.T) {
	c := newCloud(t)
	b := &gcefake.Balancer{
		Rule: &compute.ForwardingRule{Name: "rule", IPAddress: c.ExternalAddresses()[0], Ports: []string{"80"}},
		Check: &compute.HealthCheck{CheckIntervalSec: 1, TimeoutSec: 1, HealthyThreshold: 1, UnhealthyThreshold: 2,
			HttpHealthCheck: &compute.HTTPHealthCheck{Port: 80, RequestPath: "/healthz"}},
	}
	b.Instances = []*compute.Instance{start(t, c, "one"), start(t, c, "two")}
	if err := c.Balance(t.Context(), b); err != nil {
		t.Fatal(err)
	}
	one := b.Instances[0]
	until(t, "both instances are healthy", func() bool { return c.Healthy(t.Context(), b, one) && c.Healthy(t.Context(), b, b.Instances[1]) })
	seen := map[string]bool{}
	until(t, "both instances get requests", func() bool {
		seen[get(t, b.Rule.IPAddress, "name")] = true
		return seen["one\n"] && seen["two\n"]
	})

	m := c.Machine("one")
	// A machine behind a passthrough load balancer answers its own requests to it.
	if got, err := m.Run(t.Context(), "for i in 1 2 3 4 5 6 7 8; do curl -s http://"+b.Rule.IPAddress+"/name; done | sort -u"); err != nil || got != "one" {
		t.Errorf("requests of the instance one to the rule's address: got answers of %q, %v", got, err)
	}
	if _, err := m.Run(t.Context(), "rm /run/w/healthz"); err != nil {
		t.Fatal(err)
	}
	until(t, "the instance is unhealthy", func() bool { return !c.Healthy(t.Context(), b, one) })
	for range 20 {
		if got := get(t, b.Rule.IPAddress, "name"); got != "two\n" {
			t.Errorf("an unhealthy instance answers: %q", got)
		}
	}

	// The notice comes before the end, and the start-up script runs at each boot.
	if err := c.Preempt(t.Context(), one); err != nil {
		t.Fatal(err)
	}
	notice := `curl -s -H "Metadata-Flavor: Google" http://$GCE_METADATA_HOST/computeMetadata/v1/instance/`
	if got, err := m.Run(t.Context(), notice+"preempted"); err != nil || got != "TRUE" {
		t.Errorf("the notice of preemption: got %q, %v", got, err)
	}
	address := one.NetworkInterfaces[0].NetworkIP
	if err := c.Stop(t.Context(), one); err != nil {
		t.Fatal(err)
	}
	if err := c.Start(t.Context(), one); err != nil {
		t.Fatal(err)
	}
	until(t, "the instance is healthy again", func() bool { return c.Healthy(t.Context(), b, one) })
	if got, err := m.Run(t.Context(), "cat /var/boots /run/w/address"); err != nil || got != "boot\nboot\ninet "+address {
		t.Errorf("after a second boot: got %q, %v, want two boots and the same address %s", got, err, address)
	}
	if err := c.Delete(t.Context(), one); err != nil || c.Machine("one") != nil {
		t.Errorf("delete: got %v", err)
	}
}

func get(t *testing.T, address, path string) string {
	t.Helper()
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + address + "/" + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func until(t *testing.T, what string, is func() bool) {
	t.Helper()
	late := time.Now().Add(time.Minute)
	for !is() {
		if time.Now().After(late) {
			t.Fatalf("waited in vain until %s", what)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
