package tasks

import (
	"net/http"
	"testing"
	"time"
)

func TestAClientThatIsSendingIsAnsweredBeforeItGivesUp(t *testing.T) {
	const givesUp = 20 * time.Second
	for client, early := range map[[2]string]bool{{"ecs-go"}: true, {"ecs-python"}: true, {"ecs-go", "100-continue"}: false, {"curl/8"}: false} {
		if got := patienceOf(&http.Request{Header: http.Header{"User-Agent": client[:1], "Expect": client[1:]}}); got < givesUp != early {
			t.Errorf("%q waits for %s", client, got)
		}
	}
}
