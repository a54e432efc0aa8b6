package nodes

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

// ps runs the command against a control node that has only these answers, by request.
func ps(t *testing.T, answers map[string]any, args ...string) (stdout, stderr string, status int) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if answer, ok := answers[r.URL.RequestURI()]; ok {
			json.NewEncoder(w).Encode(answer)
			return
		}
		clitest.Problem(w, http.StatusNotFound, api.CodeNotFound)
	}))
	defer s.Close()
	i := clitest.Commands(Command)(nil, "ECS_ENDPOINT="+s.URL)
	status = i.Run(append([]string{"nodes", "ps"}, args...))
	return i.Out.String(), i.Err.String(), status
}

func TestPSShowsContainersAsText(t *testing.T) {
	list := api.ContainerList{Containers: []api.Container{
		{NodeName: "a1", Task: "t1", Image: "x\x1b[2J\n", PID: 42, CPU: 1255, CPUTime: api.Duration(3 * time.Second), Memory: 3 << 20, MemoryLimit: 64 << 20,
			Written: 5 << 20, Inodes: 7, StartedAt: time.Now().Add(-5 * time.Hour)},
		{NodeName: "a1", Task: "t2", Image: "y", MemoryLimit: 64 << 20}}}
	out, said, status := ps(t, map[string]any{"/v2/containers?node=a1": list}, "a1")
	want := `NODE TASK IMAGE PID CPU CPU TIME MEMORY LIMIT AGE WRITTEN FILES a1 t1 x\x1b[2J\n 42 125.5% 3.0s 3.0 MiB 64.0 MiB 5h 5.0 MiB 7 a1 t2 y - - - - 64.0 MiB - - -`
	if got := strings.Join(strings.Fields(out), " "); got != want || said != "" || status != cli.ExitOK {
		t.Errorf("got %q, %q and status %d, want %q", got, said, status, want)
	}
}

func TestPSFailsUnlessEverythingIsListed(t *testing.T) {
	partial := map[string]any{"/v2/containers": api.ContainerList{Containers: []api.Container{{Task: "t1"}},
		Unlisted: []api.UnlistedNode{{NodeName: "a2", Detail: "gone\x1b[2J"}}}}
	old := map[string]any{"/v2/nodes/a1": api.Node{}}
	for _, tt := range []struct {
		answers         map[string]any
		args, out, says string
		status          int
	}{
		{partial, "", "t1", `the containers of a2 are missing: gone\x1b[2J`, cli.ExitFailed},
		{partial, "--json", `"t1"`, "the containers of a2 are missing", cli.ExitFailed},
		{partial, "nobody", "", "ecsctl nodes ls", cli.ExitFailed},
		{partial, "a1 a2", "", "want one argument", cli.ExitUsage},
		{old, "", "", "earlier release", cli.ExitFailed},
		{old, "a1", "", "earlier release", cli.ExitFailed},
	} {
		out, said, status := ps(t, tt.answers, strings.Fields(tt.args)...)
		if status != tt.status || !strings.Contains(out, tt.out) || !strings.Contains(said, tt.says) {
			t.Errorf("%q: got %q, %q and status %d, want %q, %q and %d", tt.args, out, said, status, tt.out, tt.says, tt.status)
		}
	}
}
