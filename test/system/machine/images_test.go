//go:build full

package machine_test

import (
	"strings"
	"testing"

	"ecs/test/fake/store"
	"ecs/test/harness/machine"
	"ecs/test/images"
)

// buildAndRunBatch builds an image on the first machine, and runs a batch with it on each. It also commits a sandbox on
// each, which shows that the agent's unit allows that.
func (c *threeMachines) buildAndRunBatch() {
	c.t.Helper()
	m := c.machines[0]
	m.Run(c.use + `cd $(mktemp -d)
		printf 'FROM ` + images.Busybox + `\nENV WORD=item\nCOPY job /\n' >Dockerfile
		echo 'echo $WORD $1' >job
		ecsctl build -t job .
		for node in m1 m2 m3; do
			test "$(seq 2 | ecsctl batch run --constraint node.name==$node ecs.internal/job sh /job | xargs)" = "item 1 item 2"
			box=$(ecsctl run -d --idle --constraint node.name==$node ecs.internal/job)
			ecsctl exec $box mv /job /$node
			ecsctl commit $box saved
			ecsctl kill $box
			test "$(ecsctl run --constraint node.name!=$node ecs.internal/saved sh /$node 3)" = "item 3"
		done
		ecsctl images rm job saved`)
}

// startStore starts an S3 server that a machine and its neighbours reach.
func startStore(t *testing.T, m *machine.Machine) *store.Server {
	t.Helper()
	gateway := strings.TrimSpace(m.Run(`ip route | awk '$1 == "default" { print $3 }'`))
	objects, err := store.Start(store.Config{Addr: gateway + ":0"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { objects.Close() })
	return objects
}
