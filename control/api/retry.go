package api

import (
	"slices"
	"time"

	"ecs/control/api/codec/strictjson"
	"ecs/internal/task"
)

const maxExitCode = 255

// retry reads how often and when attempts are repeated. s.Delivery must be set already.
func retry(o *strictjson.Fields, s *task.Spec) {
	s.InfrastructureRetries = task.DefaultRetries
	n := o.Object("retry")
	if n == nil {
		return
	}
	if count, ok := n.Count("infrastructure", 0, task.MaxRetries); ok {
		s.InfrastructureRetries = int(count)
	}
	count, _ := n.Count("program", 0, task.MaxRetries)
	s.ProgramRetries = int(count)
	s.RetryExitCodes = exitCodes(n)
	s.RetryBackoff = n.Duration("backoff", time.Millisecond, task.MaxBackoff)
	once := s.Delivery == task.AtMostOnce || s.Delivery == "" && s.OpenStdin
	switch {
	case s.ProgramRetries > 0 && once:
		n.Faults.Add(n.At("program"), "", `must be 0 for a task that runs at most once; set "delivery":"at_least_once" to retry it`)
	case s.ProgramRetries == 0:
		for _, name := range []string{"on_exit_codes", "backoff"} {
			if _, there := find(n.Members, name); there {
				n.Faults.Add(n.At(name), "", "has no effect without the member program, the number of retries")
			}
		}
	}
	n.Done()
}

// exitCodes reads the exit codes after which the program is retried. It returns them
// sorted and without duplicates.
func exitCodes(n *strictjson.Fields) []int {
	v := n.Of("on_exit_codes", strictjson.Array)
	if v == nil {
		return nil
	}
	if len(v.Items) == 0 || len(v.Items) > task.MaxExitCodes {
		n.Faults.Add(v.Pointer, "", "must have 1 to %d exit codes; leave it out to retry after every code except 0", task.MaxExitCodes)
		return nil
	}
	codes := make([]int, 0, len(v.Items))
	for _, item := range v.Items {
		code, err := strictjson.ParseCount(item.Text)
		if item.Kind != strictjson.Number || err != nil || code < 1 || code > maxExitCode {
			n.Faults.Add(item.Pointer, "", "must be an exit code between 1 and %d", maxExitCode)
			continue
		}
		codes = append(codes, int(code))
	}
	slices.Sort(codes)
	return slices.Compact(codes)
}
