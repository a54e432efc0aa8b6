// Package hostlist checks that an agent enforces a sandbox's list of hosts, without traffic that leaves the machine.
package hostlist

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"

	"ecs/proto/api"
)

// ServeNames runs a name server that knows no name until the test ends. It returns the address, for the agent's hosts_dns.
func ServeNames(t *testing.T, address string) string {
	t.Helper()
	conn, err := net.ListenPacket("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		conn.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for message := make([]byte, 1500); ; {
			n, from, err := conn.ReadFrom(message)
			if err != nil {
				return
			}
			message[2], message[3] = 0x81, 0x83 // these flags turn a query into the answer NXDOMAIN
			_, _ = conn.WriteTo(message[:n], from)
		}
	})
	return conn.LocalAddr().String()
}

// Check looks up two names in a sandbox whose shell is busybox. The agent must refuse only the second.
func Check(ctx context.Context, t *testing.T, box *api.Sandbox, listed, other string) {
	t.Helper()
	if _, err := box.Run(ctx, api.ExecRequest{Command: []string{"/bin/sh", "-c", "nslookup " + listed + "; nslookup " + other}}); err != nil {
		t.Fatalf("look up two names: %v", err)
	}
	got, err := box.Network(ctx)
	if err != nil {
		t.Fatalf("read the network: %v", err)
	}
	// Newer agents also report that the listed name does not exist.
	refused := slices.DeleteFunc(got.RefusedHosts, func(r api.RefusedHost) bool { return r.Reason == api.RefusedNoSuchHost })
	if len(refused) != 1 || refused[0].Host != other {
		t.Errorf("got the refusals %+v, want only %s", refused, other)
	}
}
