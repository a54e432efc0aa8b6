package batch

import (
	"strings"
	"testing"

	"ecs/control/state"
)

func TestATeamMateAdoptsTheScheduleOfAKeyThatWasRevoked(t *testing.T) {
	w := newTeam(t)
	w.env = []string{"ECS_WEBHOOK_SECRET=whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"}
	const webhook = " --webhook https://hooks.test/ecs "
	const secrets = "--secret-env TOKEN=hush --secret-env OWN={password}"
	w.ecsctl(0, "sku,password\na,1\nb,2\n", "batch run --name prices --schedule @yearly --table - "+secrets+webhook+"i {sku}")
	w.Apply(state.RevokeKey{ID: "ada"})
	_, stderr := w.ecsctl(1, "", "schedules start --api-key bob prices")
	mentions(t, stderr, "`ecsctl schedules adopt prices`")

	_, stderr = w.ecsctl(0, "", "schedules adopt --api-key bob prices")
	mentions(t, stderr, "its next run is at", "webhook was dropped", "variables TOKEN and the items' secret variables")
	w.ecsctl(0, "", "schedules start --api-key bob prices")
	w.prints("a\nb\n", "", "batch results --api-key bob prices")

	if _, stderr = w.ecsctl(0, "", "schedules adopt --api-key bob"+webhook+"prices"); strings.Contains(stderr, "dropped") {
		t.Errorf("with a webhook: got %s", stderr)
	}
	stdout, _ := w.ecsctl(0, "", "schedules show --api-key bob prices")
	mentions(t, strings.Join(strings.Fields(stdout), " "), "Webhook: yes", "Runs with key: bob")

	w.env = nil
	_, stderr = w.ecsctl(2, "", "schedules adopt --api-key bob"+webhook+"prices")
	mentions(t, stderr, "ECS_WEBHOOK_SECRET")
}
