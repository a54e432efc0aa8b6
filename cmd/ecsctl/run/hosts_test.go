package run

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestAllowHostBecomesAList(t *testing.T) {
	for flags, want := range map[string]string{
		"--allow-host A.test,b.test\nc.test --allow-host *.d.test:22":       "[a.test b.test c.test *.d.test:22]",
		"--allow-host \ufeff#x.test\r\na.test\t#y.test --allow-host b.test": "[a.test b.test]",
		"--allow-host=":                        "hosts []",
		"--allow-host a.test --network egress": "leave out --network",
		"--allow-host https://a.test":          "without the scheme",
		"--allow-host -eTOKEN=secret":          `"-eTOKEN=..."`,
	} {
		s := clitest.NewService(t)
		_, got, _ := invoke.Run(s, strings.Split("run "+flags+" busybox", " ")...)
		for _, r := range s.Submitted {
			got = fmt.Sprintln(r.Network, r.AllowHosts)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %q, want %q", flags, got, want)
		}
	}
}

func TestRunNamesRefusedHostsOnceWhateverItsStatus(t *testing.T) {
	for code := range 2 {
		s := clitest.NewService(t)
		s.Task.ExitCode, s.Task.RefusedHosts = &code, []api.RefusedHost{{Host: "b.test", Reason: api.RefusedNotListed}}
		stdout, stderr, status := invoke.Run(s, "run", "--allow-host", "a.test", "busybox")
		if status != code || stdout != "" || strings.Count(stderr, "--allow-host b.test") != 1 {
			t.Errorf("exit code %d: got %d, %q, %q", code, status, stdout, stderr)
		}
	}
}

func TestAFailedCommandIsToldOnlyOfItsOwnRefusals(t *testing.T) {
	s, started := clitest.NewService(t), time.Unix(1000, 0)
	s.RunsWithHosts([]string{"*.a.test"}, api.RefusedHost{Host: "old.test", Reason: api.RefusedNotListed, LastAt: started.Add(-time.Second)},
		api.RefusedHost{Host: "new.test", Reason: api.RefusedNotListed, LastAt: started})
	i := invoke(s)
	client, err := i.Target.Client()
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	c := &command{Console: i.Console, client: client, box: client.Sandbox("t1")}
	c.explain(t.Context(), &api.Exec{ExitCode: new(6), StartedAt: started})
	if got, want := i.Err.String(), "`ecsctl network t1 --allow-host '*.a.test' --allow-host new.test`"; !strings.Contains(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
