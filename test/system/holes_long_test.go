//go:build full && long

package system

import (
	"testing"

	harness "ecs/test/harness/cluster"
	"ecs/test/harness/engine"
)

func TestHolesStayHolesInTheContainerdImageStore(t *testing.T) {
	harness.Prepare(t)
	var engines []*engine.Engine
	for range 2 {
		e := engine.Start(t, engine.Options{Current: true, Disk: 4 << 30})
		e.Load(t, harness.Busybox)
		engines = append(engines, e)
	}
	c := cluster{harness.OwnWithEngines(t, engines,
		"--controls", "1", "--runtime", "direct", "--set", "a2.runtime=docker")}
	c.checkHoles(t)
}
