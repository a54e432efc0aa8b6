package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// TestLeaveChoosesByRole has a machine with a control node and an agent of one name, and a
// control node that only the voters still know.
func TestLeaveChoosesByRole(t *testing.T) {
	var asked []string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost:
			asked = append(asked, r.URL.Path)
			clitest.Problem(w, http.StatusNotFound, api.CodeNotFound)
		case r.URL.Path == "/v2/nodes":
			json.NewEncoder(w).Encode(api.NodeList{Nodes: []api.Node{{ID: "old", Name: "m1", Status: "left"}, {ID: "agent-1", Name: "m1", Status: "ready"}}})
		case r.URL.Path == "/v2/cluster":
			json.NewEncoder(w).Encode(api.Cluster{
				Members: []api.Member{{ID: "agent-1", Name: "m1", Role: api.NodeAgent}, {ID: "control-1", Name: "m1", Role: api.NodeControl}},
				Voters:  []api.Voter{{ID: "control-1", Name: "m1"}, {ID: "control-2", Name: "m2"}, {ID: "control-3", Name: "m2"}}})
		default:
			clitest.Problem(w, http.StatusNotFound, api.CodeNotFound)
		}
	}))
	defer s.Close()
	for args, want := range map[string]string{
		"leave --node m1 --role agent": "agent-1", "leave --node m1 --role control": "control-1", "leave --node m1": "m1",
		"leave --node control-3 --role control": "control-3", "leave --node m2 --role control": "control-2 or control-3",
		"leave --node m2 --role agent": "There is no such agent", "leave --node m1 --role both": "want control or agent", "leave --role both": "want control or agent",
		"ca revoke --node m1 --role agent": "/v2/revocations",
	} {
		asked = nil
		i := invoke(nil, "ECS_ENDPOINT="+s.URL)
		if status := i.Run(strings.Fields(args)); status == cli.ExitOK || !strings.Contains(strings.Join(asked, " ")+i.Err.String(), want) {
			t.Errorf("ecsctl %s: got status %d, the requests %v and %q, want %s", args, status, asked, i.Err, want)
		}
	}
}

func TestLeaveWithForceWaitsForTheLeasesOfALostAgent(t *testing.T) {
	// Each look at the agent finds it one step further.
	steps := []api.Node{{Status: "ready"}, {Status: "ready"}, {Status: "lost", Attempts: 2}, {Status: "lost"}}
	removed := false
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost && len(steps) > 1:
			clitest.Problem(w, http.StatusConflict, api.CodeMembership)
		case r.Method == http.MethodPost:
			removed = true
			json.NewEncoder(w).Encode(api.Leaving{Node: "a3", Role: api.NodeAgent, Detail: "agent a3 is removed"})
		case r.URL.Path == "/v2/tasks":
			json.NewEncoder(w).Encode(api.TaskList{})
		case removed:
			clitest.Problem(w, http.StatusNotFound, api.CodeNotFound)
		default:
			json.NewEncoder(w).Encode(steps[0])
			steps = steps[min(1, len(steps)-1):]
		}
	}))
	defer s.Close()
	i := invoke(nil, "ECS_ENDPOINT="+s.URL)
	status := i.Run(strings.Fields("leave --node a3 --force"))
	out := i.Out.String()
	if status != cli.ExitOK || !strings.Contains(out, "leases of 2 tasks") || !strings.HasSuffix(out, "left\n") {
		t.Errorf("got status %d, %q and %q, want it to wait and say why", status, out, i.Err)
	}
}
