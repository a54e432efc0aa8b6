// Package doctor finds what is wrong with a machine or a cluster before it hurts. It changes
// nothing.
package doctor

import (
	"context"
	"fmt"
)

// Severity says how bad a finding is.
type Severity string

// The severities.
const (
	OK      Severity = "ok"
	Warning Severity = "warning" // it will hurt later, or under load
	Fault   Severity = "fault"   // something does not work, or everybody can take over the machine
)

// Finding is the result of one check.
type Finding struct {
	Severity Severity `json:"severity"`
	Check    string   `json:"check"`
	Detail   string   `json:"detail"`
	Remedy   string   `json:"remedy,omitempty"` // what to do; empty if all is well
}

// Check is one thing that is looked at.
type Check struct {
	Name string
	run  func(context.Context) []Finding
}

// Run runs the checks in order and returns their findings. Each check has at least one.
func Run(ctx context.Context, checks []Check) (all []Finding) {
	for _, c := range checks {
		for _, f := range c.run(ctx) {
			f.Check = c.Name
			all = append(all, f)
		}
	}
	return all
}

func well(format string, args ...any) []Finding {
	return []Finding{{Severity: OK, Detail: fmt.Sprintf(format, args...)}}
}

func warn(remedy, format string, args ...any) Finding {
	return Finding{Severity: Warning, Detail: fmt.Sprintf(format, args...), Remedy: remedy}
}

func fault(remedy, format string, args ...any) Finding {
	return Finding{Severity: Fault, Detail: fmt.Sprintf(format, args...), Remedy: remedy}
}

// or returns the findings, or that all is well if there are none.
func or(found []Finding, format string, args ...any) []Finding {
	if len(found) > 0 {
		return found
	}
	return well(format, args...)
}
