package doctor

import (
	"context"
	"errors"

	"ecs/proto/api"
)

// schedules warns about the schedules that need attention. It only counts the paused ones.
func schedules(ctx context.Context, client *api.Client) (found []Finding) {
	all, err := allSchedules(ctx, client)
	if err != nil && !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) { // releases before 1.4.0 have none
		return []Finding{warn("Run this command again.", "the schedules can't be listed: %v", err)}
	}
	const remedy = `See "A schedule needs attention" in the runbooks (ops/runbooks/README.md).`
	paused := 0
	for _, s := range all {
		if s.Paused {
			paused++
		} else if a := s.Attention; a != nil {
			found = append(found, warn(remedy, "schedule %s of %s (%s): %s", s.Name, s.Owner, a.Reason, a.Cause))
		}
	}
	if more := len(found) - mostNamed; more > 0 {
		const list = "List them with `ecsctl schedules ls --owner '*'`."
		found = append(found[:mostNamed], warn(list, "further schedules that need attention: %d", more))
	}
	return or(found, "no schedule needs attention (%d stored, %d paused)", len(all), paused)
}
