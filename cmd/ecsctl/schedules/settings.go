package schedules

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/tasks"
	"ecs/internal/text/shellwords"
	"ecs/proto/api"
)

// showProgram adds to a sheet what a schedule runs, and what that gets.
func showProgram(sheet cli.Sheet, s *api.Schedule) {
	spec, own := s.Spec, s.ItemPattern
	sheet.Line("Image", spec.Image)
	sheet.Line("Pull", spec.Pull)
	if spec.HasRegistryAuth {
		sheet.Line("Registry credentials", "yes")
	}
	if spec.Entrypoint != nil && len(spec.Entrypoint) == 0 {
		sheet.Line("Entrypoint", "none")
	}
	sheet.Line("Entrypoint", shellwords.Join(spec.Entrypoint))
	sheet.Line("Command", shellwords.Join(slices.Concat(spec.Command, own.Args)))
	sheet.Line("Variables", shellwords.Join(slices.Concat(spec.Env, own.Env)))
	sheet.Line("Secret variables", strings.Join(slices.Concat(spec.SecretEnv, own.SecretEnv), ", "))
	sheet.Line("Columns", strings.Join(s.Columns, ", "))
	if spec.StdinBytes > 0 {
		sheet.Line("Stdin", cli.BytesText(spec.StdinBytes))
	}
	if len(spec.Files) > 0 || spec.FilesTarBytes > 0 || spec.AwaitFiles || s.ItemFiles {
		sheet.Line("Files", "see: ecsctl schedules files "+s.Name+" | tar tv")
	}
	if s.ItemFiles {
		sheet.Line("Files of items", "each item has its own")
	}
	sheet.Line("Outputs", strings.Join(spec.Outputs, ", "))
	if spec.CreateOutputs {
		sheet.Line("Create outputs", "yes")
	}
}

// showSettings adds the pace of a schedule's runs and the limits of their items to a sheet.
func showSettings(sheet cli.Sheet, s *api.Schedule) {
	spec := s.Spec
	if s.Parallel > 0 { // earlier releases do not return it
		sheet.Line("Parallel", "at most "+cli.Count(s.Parallel, "item"))
	}
	if s.Rate > 0 {
		sheet.Line("Rate", fmt.Sprintf("at most %.7g per second", s.Rate))
	}
	if s.Halt != nil {
		sheet.Line("Halts", s.Halt.String())
	}
	tasks.ShowSpec(sheet, spec)
	sheet.Line("Spread", spec.Placement.Spread)
	if spec.Priority != 0 {
		sheet.Line("Priority", strconv.Itoa(spec.Priority))
	}
	sheet.Line("Stop signal", spec.StopSignal)
	if grace := spec.Timeouts.Grace; grace != nil {
		sheet.Line("Stop timeout", grace.String())
	}
	sheet.Line("Lease", spec.Lease.String())
	sheet.Line("Kept output", "at most "+spec.MaxOutput.String()+" of each stream")
	if spec.MaxOutputs > 0 {
		sheet.Line("Kept files", "at most "+spec.MaxOutputs.String())
	}
	sheet.Line("Retention", spec.Retention.String())
}
