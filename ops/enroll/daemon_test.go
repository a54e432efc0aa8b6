package enroll

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"ecs/internal/daemon/admin"
)

// fakeDaemon answers on the admin socket of a directory.
type fakeDaemon struct {
	admin.Node
	about admin.About
}

func (d fakeDaemon) About() admin.About { return d.about }

func serveDaemon(t *testing.T, dir string, about admin.About) {
	t.Helper()
	serveNode(t, dir, fakeDaemon{about: about})
}

func serveNode(t *testing.T, dir string, node admin.Node) {
	t.Helper()
	l, err := admin.Listen(dir)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	served := make(chan error, 1)
	go func() { served <- admin.Serve(ctx, l, node) }()
	t.Cleanup(func() { cancel(); <-served })
}

// If two daemons run on one machine, the one with the most steps left is chosen.
func TestTheDaemonThatJoinsIsFound(t *testing.T) {
	was := defaultDirs
	defer func() { defaultDirs = was }()
	const waits, alone, member, none = "waits", "alone", "member", ""
	for _, tt := range []struct{ control, agent, role, want string }{
		{waits, none, "", "control"},
		{none, waits, "", "agent"},
		{waits, member, "", "control"},
		{member, waits, "", "agent"},
		{alone, member, "", "control"},
		{member, alone, "", "agent"},
		{alone, waits, "", "agent"},
		{waits, waits, "agent", "agent"},
		{waits, waits, "control", "control"},
		{member, waits, "control", "control"},
		{waits, waits, "", "choose one with --role"},
		{member, member, "", "choose one with --role"},
		{none, none, "", "no daemon with its data"},
		{waits, none, "agent", "no daemon with its data"},
		{waits, waits, "both", "want control or agent"},
	} {
		defaultDirs = []string{t.TempDir(), t.TempDir()}
		for i, state := range []string{tt.control, tt.agent} {
			about := admin.About{Role: []string{"control", "agent"}[i], Member: state == member}
			if state == waits {
				about.Awaits = new(admin.Awaited)
			}
			if state != none {
				serveDaemon(t, defaultDirs[i], about)
			}
		}
		got, err := FindJoining(t.Context(), "", tt.role)
		if err == nil && got.About.Role != tt.want || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: got %s, %v", tt, got.About.Role, err)
		}
	}
	if _, err := FindJoining(t.Context(), defaultDirs[0], "agent"); err == nil {
		t.Error("a directory without a daemon was accepted")
	}
	serveDaemon(t, defaultDirs[0], admin.About{Role: "control"})
	if _, err := FindJoining(t.Context(), defaultDirs[0], "agent"); err == nil || !strings.Contains(err.Error(), "has the role control") {
		t.Errorf("got %v for a control node as an agent", err)
	}
}

// restartedControl reports Starting in its first two responses, and then a cluster of three control nodes.
type restartedControl struct {
	admin.Node
	asked atomic.Int32
}

func (c *restartedControl) About() admin.About {
	about := admin.About{Role: "control", API: "https://c1:8448", Starting: c.asked.Add(1) <= 2}
	if !about.Starting {
		about.Controls = 3
	}
	return about
}

func TestARestartedControlNodeIsNotTakenForOneWithoutACluster(t *testing.T) {
	dir := t.TempDir()
	serveNode(t, dir, new(restartedControl))
	if got, err := FindControl(t.Context(), dir); err != nil || got.About.Controls != 3 {
		t.Errorf("got %+v, %v; want a member of a cluster", got.About, err)
	}
}
