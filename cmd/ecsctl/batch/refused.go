package batch

import (
	"slices"

	"ecs/internal/task"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// refusals collects the hosts that items could not reach, also if they have succeeded without them. It keeps
// only the first hosts, so its memory does not grow with the number of items.
type refusals struct {
	items int
	hosts []api.RefusedHost // without their times
}

func (r *refusals) add(refused []api.RefusedHost) {
	if len(refused) > 0 {
		r.items++
	}
	for _, h := range refused {
		if h := (api.RefusedHost{Host: h.Host, Reason: h.Reason}); len(r.hosts) < task.MaxRefusedHosts && !slices.Contains(r.hosts, h) {
			r.hosts = append(r.hosts, h)
		}
	}
}

func (r *refusals) summarize(s *screen) {
	if r.items > 0 {
		s.say("hosts were refused to %s; --json shows them for each item", items(r.items))
		sayRefused(s, r.hosts)
	}
}

func sayRefused(s *screen, refused []api.RefusedHost) {
	for _, lack := range hint.ForRefusals(refused) {
		s.say("%s", hintText(lack.Hint))
	}
}
