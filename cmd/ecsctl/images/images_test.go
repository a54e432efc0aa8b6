package images

import (
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestNotesOnWishesGoToPeople(t *testing.T) {
	s := clitest.NewService(t)
	for _, args := range []string{"images warm busybox:1 --count 3", "images warm --json busybox:1", "images ls"} {
		s.Notes = nil
		quiet := invoke(s)
		if status := quiet.Run(strings.Fields(args)); status != cli.ExitOK || quiet.Err.String() != "" {
			t.Errorf("%s: got status %d, %q, want no messages", args, status, quiet.Err)
		}
		s.Notes = []string{"the pool is off\x1b", "no node has it"}
		i := invoke(s)
		said := func(text string) bool { return strings.Contains(i.Err.String(), text) }
		if status := i.Run(strings.Fields(args)); status != cli.ExitOK || !said(`ecsctl: the pool is off\x1b`) || !said("ecsctl: no node has it") {
			t.Errorf("%s: got status %d, %q, want both notes", args, status, i.Err)
		}
		if strings.Contains(args, "warm") != said("`ecsctl images ls` shows") {
			t.Errorf("%s: got %q, want a hint only if the request needs time", args, i.Err)
		}
		if json := strings.Contains(args, "--json"); !json && i.Out.String() != quiet.Out.String() {
			t.Errorf("%s: got %q, want %q with notes, too", args, i.Out, quiet.Out)
		}
	}
}

func TestAnImageIsListedOnce(t *testing.T) {
	nodes := map[string]int{"mine:1": 2, "team/app:1": 1}
	for _, c := range []struct {
		image api.Image
		want  bool
	}{
		{api.Image{Image: "docker.io/library/mine:1", Nodes: 2}, true},
		{api.Image{Image: "docker.io/team/app:1", Nodes: 1}, true},
		{api.Image{Image: "docker.io/team/app:1", Nodes: 2}, false}, // one node reports no short name
		{api.Image{Image: "docker.io/library/mine:1", Nodes: 2, Warm: 1}, false},
		{api.Image{Image: "docker.io/library/other:1", Nodes: 1}, false},
		{api.Image{Image: "mine:1", Nodes: 2}, false},
	} {
		if got := listedShorter(c.image, nodes); got != c.want {
			t.Errorf("%+v: got %v, want %v", c.image, got, c.want)
		}
	}
}

func TestEachKeyListsWhatItMaySee(t *testing.T) {
	c := newCluster(t)
	lists := func(flags, says string, ofNodes, stored bool) {
		t.Helper()
		for _, format := range []string{"", " --json"} {
			out := c.expect(t, "images ls "+flags+format, "", 0, says)
			if says = ""; strings.Contains(out, "busybox:1") != ofNodes || (strings.Count(out, "ecs.internal/") == 2) != stored {
				t.Errorf("images ls %s: got %s", flags, out)
			}
		}
	}
	lists("", "ecs.internal/b:1 is missing or damaged", true, true)
	lists("--stored", "images prune", false, true)
	lists("--node a", "", true, false)
	for _, c.refusal = range []*api.Problem{tooOld, noStore} {
		lists("", "", true, false)
		c.expect(t, "images ls --stored", "", 1, "list images")
	}
	c.refusal, c.plain = nil, true
	lists("", "", false, true)
	c.expect(t, "images ls --node a", "", 1, "list images")
}
