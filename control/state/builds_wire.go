package state

import (
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// buildsToWire sets the kind of m if c is a command about builds.
func buildsToWire(c Command, m *ecsv1.Command) {
	switch c := c.(type) {
	case RequestBuild:
		m.Kind = &ecsv1.Command_RequestBuild{RequestBuild: fromBuild(&Build{Owner: c.Owner, ID: c.ID, CreatedBy: c.CreatedBy, Names: c.Names,
			Template: Template{CPUs: c.CPUs, MemoryMB: c.MemoryMB}})}
	case StartBuild:
		m.Kind = &ecsv1.Command_StartBuild{StartBuild: &ecsv1.StartBuild{Owner: c.Owner, Id: c.ID, Recipe: c.Recipe, Runner: c.Runner, Force: c.Force}}
	case ReportBuild:
		m.Kind = &ecsv1.Command_ReportBuild{ReportBuild: &ecsv1.ReportBuild{Owner: c.Owner, Id: c.ID, Task: string(c.Task), From: int64(c.From), Lines: fromBuildLog(c.Lines)}}
	case EndBuild:
		m.Kind = &ecsv1.Command_EndBuild{EndBuild: &ecsv1.EndBuild{Owner: c.Owner, Id: c.ID, Digest: c.Digest, Failure: c.Failure, FailedStep: c.FailedStep}}
	case ExpireBuilds:
		m.Kind = &ecsv1.Command_ExpireBuilds{ExpireBuilds: c.Owner}
	}
}

// buildsFromWire is the inverse of buildsToWire. It returns nil for other commands.
func buildsFromWire(m *ecsv1.Command) Command {
	switch k := m.GetKind().(type) {
	case *ecsv1.Command_RequestBuild:
		b := toBuild(k.RequestBuild)
		return RequestBuild{Owner: b.Owner, ID: b.ID, CreatedBy: b.CreatedBy, Names: b.Names, CPUs: b.Template.CPUs, MemoryMB: b.Template.MemoryMB}
	case *ecsv1.Command_StartBuild:
		c := k.StartBuild
		return StartBuild{Owner: c.GetOwner(), ID: c.GetId(), Recipe: c.GetRecipe(), Runner: c.GetRunner(), Force: c.GetForce()}
	case *ecsv1.Command_ReportBuild:
		c := k.ReportBuild
		return ReportBuild{Owner: c.GetOwner(), ID: c.GetId(), Task: task.ID(c.GetTask()), From: int(c.GetFrom()), Lines: toBuildLog(c.GetLines())}
	case *ecsv1.Command_EndBuild:
		c := k.EndBuild
		return EndBuild{Owner: c.GetOwner(), ID: c.GetId(), Digest: c.GetDigest(), Failure: c.GetFailure(), FailedStep: c.GetFailedStep()}
	case *ecsv1.Command_ExpireBuilds:
		return ExpireBuilds{Owner: k.ExpireBuilds}
	}
	return nil
}

func fromBuild(b *Build) *ecsv1.Build {
	return &ecsv1.Build{Owner: b.Owner, Id: b.ID, CreatedBy: b.CreatedBy, Names: b.Names, Template: fromTemplate(b.Template),
		Status: string(b.Status), ChangedAt: wire.FromTime(b.ChangedAt), Runner: b.Runner, Shares: b.Shares, Task: string(b.Task),
		Log: fromBuildLog(b.Log), Failure: b.Failure, FailedStep: b.FailedStep}
}

func toBuild(m *ecsv1.Build) *Build {
	return &Build{Owner: m.GetOwner(), ID: m.GetId(), CreatedBy: m.GetCreatedBy(), Names: m.GetNames(), Template: toTemplate(m.GetTemplate()),
		Status: BuildStatus(m.GetStatus()), ChangedAt: wire.ToTime(m.GetChangedAt()), Runner: m.GetRunner(), Shares: m.GetShares(), Task: task.ID(m.GetTask()),
		Log: toBuildLog(m.GetLog()), Failure: m.GetFailure(), FailedStep: m.GetFailedStep()}
}

func fromTemplate(t Template) *ecsv1.ImageTemplate {
	if t == (Template{}) {
		return nil
	}
	return &ecsv1.ImageTemplate{Build: t.Build, Recipe: t.Recipe, BuiltAt: wire.FromTime(t.BuiltAt), Cpus: t.CPUs, MemoryMb: t.MemoryMB}
}

func toTemplate(m *ecsv1.ImageTemplate) Template {
	return Template{Build: m.GetBuild(), Recipe: m.GetRecipe(), BuiltAt: wire.ToTime(m.GetBuiltAt()), CPUs: m.GetCpus(), MemoryMB: m.GetMemoryMb()}
}

func fromBuildLog(lines []BuildLine) (all []*ecsv1.BuildLine) {
	for _, l := range lines {
		all = append(all, &ecsv1.BuildLine{At: wire.FromTime(l.At), Text: l.Text})
	}
	return all
}

func toBuildLog(all []*ecsv1.BuildLine) (lines []BuildLine) {
	for _, m := range all {
		lines = append(lines, BuildLine{At: wire.ToTime(m.GetAt()), Text: m.GetText()})
	}
	return lines
}
