package check

import (
	"net/http/httptest"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
)

func TestLoadSaysHowOftenWhatFailed(t *testing.T) {
	i := invoke(clitest.NewService(t), "ECS_SECRET=wrong")
	status := i.Run([]string{"load", "--mix", "noop=1", "--rate", "50", "--duration", "100ms"})
	if said := i.Err.String(); status != cli.ExitFailed || !strings.Contains(said, "5 of 5 noop failed") ||
		!strings.Contains(said, "5 × 401 unauthorized") || !strings.Contains(said, "ECS_SECRET") || strings.Contains(said, "\x1b") {
		t.Errorf("got status %d, %q, want the number of failures, the reason and the remedy", status, said)
	}
	if !strings.HasPrefix(i.Out.String(), "kind\trequests\tfailed") {
		t.Errorf("got %q, want the table", i.Out)
	}
}

func TestLoadGoesOnFromAnEndpointThatIsDown(t *testing.T) {
	s := clitest.NewService(t)
	down := httptest.NewServer(nil)
	down.Close()
	i := invoke(s, "ECS_ENDPOINT="+down.URL+","+s.URL)
	status := i.Run([]string{"load", "--mix", "nodes=1", "--rate", "50", "--duration", "100ms"})
	if said := i.Err.String(); status != 0 || !strings.Contains(said, "requests for "+down.URL+" were sent to other endpoints") || !strings.Contains(said, "3 × connection refused") {
		t.Errorf("got status %d, %q, want all answered, and the endpoint that failed", status, said)
	}
}
