package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// fitDefaults lowers the defaults of a task to its owner's ceilings, so that only a task that asks
// for more is refused.
func fitDefaults(s *task.Spec, version task.API, c *access.Ceilings) {
	if c == nil {
		return
	}
	if version == task.V1 { // its requests can't choose memory, network or capabilities
		if c.Memory > 0 {
			s.Resources.Memory = min(cmp.Or(s.Resources.Memory, task.DefaultV1Memory), c.Memory)
		}
		if c.Networks != nil && !slices.Contains(c.Networks, string(task.NetworkEgress)) {
			s.Network = task.NetworkNone
		}
		if c.Capabilities != nil {
			s.DefaultCaps = false
			s.CapAdd = slices.DeleteFunc(task.DockerCaps(), func(name string) bool { return !slices.Contains(c.Capabilities, name) })
		}
	}
	if s.Timeouts.Run == 0 && c.Run > 0 {
		longest := state.LongestRun(c.Run, s.Timeouts)
		if longest <= 0 {
			longest = c.Run // the task will be refused for its grace period
		}
		s.Timeouts.Run = min(task.DefaultRun, longest)
	}
	if s.Resources.MilliCPU == 0 && c.MilliCPU > 0 {
		s.Resources.MilliCPU = min(task.DefaultMilliCPU, c.MilliCPU)
	}
	if s.Resources.Memory == 0 && c.Memory > 0 {
		s.Resources.Memory = min(task.DefaultMemory, c.Memory)
	}
}

// permit refuses a new task that the registries of the cluster or the ceilings of its owner forbid.
func permit(cluster Registries, c *access.Ceilings, t *task.Task) error {
	var faults []task.Fault
	if text := cluster.refuse(t.Repository); text != "" {
		faults = append(faults, task.Fault{Pointer: "/image", Detail: text})
	}
	for _, ceiling := range state.Forbidding(c, t) {
		faults = append(faults, ceilingFault(ceiling, c, t))
	}
	if faults == nil {
		return nil
	}
	details := make([]string, len(faults))
	for i, f := range faults {
		details[i] = f.Pointer + " " + f.Detail
	}
	return &task.Error{Code: task.CodeForbidden, Message: strings.Join(details, "; "), Faults: faults}
}

// permitImage refuses an image that an owner may not run.
func permitImage(cluster Registries, c *access.Ceilings, owner, image string) error {
	var registries access.Ceilings
	if c != nil {
		registries.Registries = c.Registries
	}
	return permit(cluster, &registries, &task.Task{Owner: owner, Repository: cluster.repositoryOf(image)})
}

// ceilingFault explains how a task exceeds the ceiling of that name, and who can change it.
func ceilingFault(ceiling string, c *access.Ceilings, t *task.Task) task.Fault {
	fault := func(pointer, flag, format string, args ...any) task.Fault {
		return task.Fault{Pointer: pointer, Detail: fmt.Sprintf(format, args...) +
			fmt.Sprintf(" (an admin can change this with `ecsctl keys update %s --%s`)", t.Owner, flag)}
	}
	who, s := access.OwnerText(t.Owner), &t.Spec
	switch ceiling {
	case access.FieldRegistries:
		return fault("/image", "registries", "%s may not run %s, only images of %s", who, t.Repository, strings.Join(c.Registries, ", "))
	case access.FieldRun:
		run := s.Timeouts.Run
		if run > c.Run {
			return fault("/timeouts/run", "max-run", "a task of %s may run for at most %s, not %s", who, api.Duration(c.Run), api.Duration(run))
		}
		both := c.Run + task.DefaultGrace
		return fault("/timeouts/grace", "max-run", "a task of %s may run for at most %s, or %s with its grace period: after a run limit of %s, the grace period may be at most %s, not %s",
			who, api.Duration(c.Run), api.Duration(both), api.Duration(run), api.Duration(both-run), api.Duration(s.Timeouts.Grace))
	case access.FieldCPU:
		return fault("/resources/cpu", "max-cpus", "all tasks of %s together may reserve %s CPU, and this one alone asks for %s", who, api.CPU(c.MilliCPU), api.CPU(s.Resources.MilliCPU))
	case access.FieldMemory:
		return fault("/resources/memory", "max-memory", "all tasks of %s together may have %s of memory, and this one alone asks for %s", who, api.Size(c.Memory), api.Size(s.Resources.Memory))
	case access.FieldNetworks:
		return fault("/network", "networks", "%s may not use the network %s, only %s", who, s.Network, strings.Join(c.Networks, ", "))
	}
	pointer := "/cap_add"
	if s.DefaultCaps {
		pointer = "/capabilities"
	}
	return fault(pointer, "capabilities", "%s may not give a program the capability %s, only %s", who, state.ForbiddenCapability(c, s), cmp.Or(strings.Join(c.Capabilities, ", "), "none"))
}
