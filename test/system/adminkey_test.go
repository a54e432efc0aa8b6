//go:build full

package system

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	harness "ecs/test/harness/cluster"
)

func TestRootReplacesALostAdminKey(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	adminKey := "ecsctl cluster admin-key --data-dir "
	m.refused(adminKey+m.in("nothing"), "no control node with the data directory")
	m.refused(adminKey+m.in("data"), "is in no cluster")
	here := fmt.Sprintf("--endpoint http://127.0.0.1:%d", m.port)
	first := m.must(m.init(here))
	use := printed(first, "export ") + "\n"
	worker := strings.TrimSpace(m.must(use + "ecsctl keys create --name worker 2>/dev/null"))

	made := strings.TrimSpace(m.must(adminKey + m.in("data") + " 2>/dev/null"))
	as := func(pair string) string {
		key, secret, _ := strings.Cut(pair, ":")
		return fmt.Sprintf("%sexport ECS_KEY=%s ECS_SECRET=%s\n", use, key, secret)
	}
	m.must(as(made) + "ecsctl keys revoke first")
	m.refused(as(worker)+"ecsctl keys ls", "has the role run")

	join, _, _ := strings.Cut(printed(m.must(m.init(here)), "ECS_JOIN_TOKEN="), "\n")
	others := []*machine{newMachine(t), newMachine(t)}
	for _, other := range others {
		other.must(join + " --data-dir " + other.in("data"))
	}
	status := func() string { return m.must(as(made) + "ecsctl cluster status") }
	harness.Within(t, time.Minute, "three voters", func() bool { return strings.Count(status(), " yes ") == 2 })
	others[0].must(adminKey + others[0].in("data")) // a follower can do it too

	for _, other := range others {
		if err := other.proc.Process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		defer other.proc.Process.Signal(syscall.SIGCONT)
	}
	harness.Within(t, time.Minute, "no leader", func() bool { return strings.Contains(status(), "none at the moment") })
	m.refused(adminKey+m.in("data"), "has no leader", "ecsctl cluster recover")
}
