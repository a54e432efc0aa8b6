package leftovers

import (
	"net"
	"os"
	"testing"

	"ecs/test/harness/internet"
)

func TestSocketsAreFound(t *testing.T) {
	in := internet.New(t) // no process lives in its namespace
	if len(strandedSockets(os.Getpid())) == 0 {
		t.Error("the sockets of the servers were not found")
	}
	conn, err := net.Dial("udp", in.NameServer.String())
	if err != nil {
		t.Fatal(err)
	}
	before := Connections(os.Getpid(), in.Subnet)
	conn.Close()
	if after := Connections(os.Getpid(), in.Subnet); len(before) != 1 || len(after) != 0 {
		t.Errorf("got %q with one connection, and %q without it", before, after)
	}
}
