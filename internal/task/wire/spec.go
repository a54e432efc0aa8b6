package wire

import (
	"time"

	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// FromSpec returns the message of a spec.
func FromSpec(s task.Spec) *ecsv1.Spec {
	return &ecsv1.Spec{
		Image:                 s.Image,
		Pull:                  string(s.Pull),
		Command:               s.Command,
		Entrypoint:            s.Entrypoint,
		HasEntrypoint:         s.Entrypoint != nil,
		Env:                   s.Env,
		Workdir:               s.Workdir,
		User:                  s.User,
		MilliCpu:              s.Resources.MilliCPU,
		MilliCpuLimit:         s.Resources.MilliCPULimit,
		Memory:                s.Resources.Memory,
		Pids:                  s.Resources.Pids,
		Shm:                   s.Resources.Shm,
		Disk:                  s.Resources.Disk,
		Gpus:                  s.Resources.GPUs,
		MemoryReservation:     s.Resources.MemoryReservation,
		PidsReservation:       s.Resources.PidsReservation,
		Priority:              int32(s.Priority),
		Ulimits:               each(s.Ulimits, fromUlimit),
		CapAdd:                s.CapAdd,
		Network:               string(s.Network),
		QueueTimeout:          int64(s.Timeouts.Queue),
		PullTimeout:           int64(s.Timeouts.Pull),
		RunTimeout:            int64(s.Timeouts.Run),
		TotalTimeout:          int64(s.Timeouts.Total),
		InfrastructureRetries: int32(s.InfrastructureRetries),
		Delivery:              string(s.Delivery),
		Lease:                 int64(s.Lease),
		Zones:                 s.Placement.Zones,
		Constraints:           each(s.Placement.Constraints, fromConstraint),
		Isolation:             string(s.Isolation),
		Spread:                string(s.Placement.Spread),
		MaxOutput:             s.MaxOutput,
		MaxOutputs:            s.MaxOutputs,
		CreateOutputs:         s.CreateOutputs,
		ImageDigest:           s.Stored.Digest,
		ImagePlatform:         s.Stored.Platform,
		Labels:                s.Labels,
		Retention:             int64(s.Retention),
		RetentionAsked:        s.RetentionAsked,
		Awaited:               s.Awaited,
		Secrets:               s.Secrets,
		SecretEnvNames:        s.SecretEnvNames,
		HasAuth:               s.HasAuth,
		DefaultCaps:           s.DefaultCaps,
		Stdin:                 s.Stdin,
		StdinSize:             s.StdinSize,
		OpenStdin:             s.OpenStdin,
		Tty:                   s.TTY,
		TtySize:               fromTTYSize(s.TTYSize),
		Files:                 each(s.Files, fromFile),
		FilesTar:              s.FilesTar,
		FilesTarSize:          s.FilesTarSize,
		Outputs:               s.Outputs,
		ProgramRetries:        int32(s.ProgramRetries),
		RetryExitCodes:        each(s.RetryExitCodes, func(code int) int32 { return int32(code) }),
		RetryBackoff:          int64(s.RetryBackoff),
		Grace:                 int64(s.Timeouts.Grace),
		StopSignal:            s.StopSignal,
		AwaitFiles:            s.AwaitFiles,
		AwaitReader:           s.AwaitReader,
		AwaitMachine:          s.AwaitMachine,
		Exec:                  s.Exec,
		Idle:                  s.Idle,
		PauseAtDeadline:       s.PauseAtDeadline,
		AutoResume:            s.AutoResume,
		AllowSetuid:           s.AllowSetuid,
		PauseByDefault:        s.PauseByDefault,
		AllowOomKills:         s.AllowOOMKills,
		SaveEvery:             int64(s.SaveEvery),
		IdleTimeout:           int64(s.Timeouts.Idle),
		PublicPorts:           each(s.PublicPorts, func(port int) int32 { return int32(port) }),
		PortHost:              s.PortHost,
		AllowHosts:            s.AllowHosts,
		HostsVersion:          s.HostsVersion,
		StoredSecrets:         each(s.StoredSecrets, fromSecretUse),
		HeaderRules:           FromHeaderRules(s.HeaderRules),
		Authority:             string(s.Authority),
		Identities:            each(s.Identities, fromIdentity),
		Datasets:              each(s.Datasets, fromDatasetMount),
		PausedTimeout:         int64(s.Timeouts.Paused),
		ImageSaved:            s.Stored.Saved,
		ImageNeedsHoles:       s.Stored.NeedsHoles,
	}
}

// ToSpec returns the spec of a message.
func ToSpec(m *ecsv1.Spec) task.Spec {
	s := task.Spec{
		Image:      m.GetImage(),
		Pull:       task.PullPolicy(m.GetPull()),
		Command:    m.GetCommand(),
		Entrypoint: m.GetEntrypoint(),
		Env:        m.GetEnv(),
		Workdir:    m.GetWorkdir(),
		User:       m.GetUser(),
		Resources: task.Resources{
			MilliCPU:      m.GetMilliCpu(),
			MilliCPULimit: m.GetMilliCpuLimit(),
			Memory:        m.GetMemory(),
			Pids:          m.GetPids(),
			Shm:           m.GetShm(),
			Disk:          m.GetDisk(),
			GPUs:          m.GetGpus(),

			MemoryReservation: m.GetMemoryReservation(),
			PidsReservation:   m.GetPidsReservation(),
		},
		Ulimits: each(m.GetUlimits(), toUlimit),
		CapAdd:  m.GetCapAdd(),
		Network: task.Network(m.GetNetwork()),
		Timeouts: task.Timeouts{
			Queue:  time.Duration(m.GetQueueTimeout()),
			Pull:   time.Duration(m.GetPullTimeout()),
			Run:    time.Duration(m.GetRunTimeout()),
			Total:  time.Duration(m.GetTotalTimeout()),
			Grace:  time.Duration(m.GetGrace()),
			Paused: time.Duration(m.GetPausedTimeout()),
			Idle:   time.Duration(m.GetIdleTimeout()),
		},
		InfrastructureRetries: int(m.GetInfrastructureRetries()),
		Delivery:              task.Delivery(m.GetDelivery()),
		Lease:                 time.Duration(m.GetLease()),
		Placement: task.Placement{
			Zones:       m.GetZones(),
			Spread:      task.Spread(m.GetSpread()),
			Constraints: each(m.GetConstraints(), toConstraint),
		},
		Isolation:     task.Isolation(m.GetIsolation()),
		MaxOutput:     m.GetMaxOutput(),
		MaxOutputs:    m.GetMaxOutputs(),
		CreateOutputs: m.GetCreateOutputs(),
		Stored: task.StoredImage{Digest: m.GetImageDigest(), Platform: m.GetImagePlatform(),
			Saved: m.GetImageSaved(), NeedsHoles: m.GetImageNeedsHoles()},
		Labels:         nilIfEmpty(m.GetLabels()),
		Retention:      time.Duration(m.GetRetention()),
		RetentionAsked: m.GetRetentionAsked(),
		Awaited:        m.GetAwaited(),
		Secrets:        m.GetSecrets(),
		SecretEnvNames: m.GetSecretEnvNames(),
		Priority:       int(m.GetPriority()),
		HasAuth:        m.GetHasAuth(),
		DefaultCaps:    m.GetDefaultCaps(),
		Stdin:          m.GetStdin(),
		StdinSize:      m.GetStdinSize(),
		OpenStdin:      m.GetOpenStdin(),
		TTY:            m.GetTty(),
		TTYSize:        task.TTYSize{Rows: uint16(m.GetTtySize().GetRows()), Cols: uint16(m.GetTtySize().GetCols())},
		Files:          each(m.GetFiles(), toFile),
		FilesTar:       m.GetFilesTar(),
		FilesTarSize:   m.GetFilesTarSize(),
		Outputs:        m.GetOutputs(),
		ProgramRetries: int(m.GetProgramRetries()),
		RetryExitCodes: each(m.GetRetryExitCodes(), func(code int32) int { return int(code) }),
		RetryBackoff:   time.Duration(m.GetRetryBackoff()),
		StopSignal:     m.GetStopSignal(),
		AwaitFiles:     m.GetAwaitFiles(),
		AwaitReader:    m.GetAwaitReader(),
		AwaitMachine:   m.GetAwaitMachine(),
		Exec:           m.GetExec(),
		Idle:           m.GetIdle(),

		PauseAtDeadline: m.GetPauseAtDeadline(),
		AutoResume:      m.GetAutoResume(),
		AllowSetuid:     m.GetAllowSetuid(),
		PauseByDefault:  m.GetPauseByDefault(),
		AllowOOMKills:   m.GetAllowOomKills(),
		SaveEvery:       time.Duration(m.GetSaveEvery()),
		PublicPorts:     each(m.GetPublicPorts(), func(port int32) int { return int(port) }),
		PortHost:        m.GetPortHost(),
		AllowHosts:      m.GetAllowHosts(),
		HostsVersion:    m.GetHostsVersion(),
		StoredSecrets:   each(m.GetStoredSecrets(), toSecretUse),
		HeaderRules:     ToHeaderRules(m.GetHeaderRules()),
		Authority:       task.ID(m.GetAuthority()),
		Identities:      each(m.GetIdentities(), toIdentity),
		Datasets:        each(m.GetDatasets(), toDatasetMount),
	}
	if s.Entrypoint == nil && m.GetHasEntrypoint() {
		s.Entrypoint = []string{} // removes the image's, unlike nil
	}
	return s
}

func fromFile(f task.File) *ecsv1.File {
	return &ecsv1.File{Path: f.Path, Mode: f.Mode, Content: f.Content, Size: f.Size}
}

func fromConstraint(c task.Constraint) *ecsv1.Constraint {
	return &ecsv1.Constraint{Label: c.Label, Values: c.Values, Not: c.Not}
}

func toConstraint(m *ecsv1.Constraint) task.Constraint {
	return task.Constraint{Label: m.GetLabel(), Values: m.GetValues(), Not: m.GetNot()}
}

func fromUlimit(u task.Ulimit) *ecsv1.Ulimit {
	return &ecsv1.Ulimit{Name: u.Name, Soft: u.Soft, Hard: u.Hard}
}

func toUlimit(m *ecsv1.Ulimit) task.Ulimit {
	return task.Ulimit{Name: m.GetName(), Soft: m.GetSoft(), Hard: m.GetHard()}
}

func toFile(m *ecsv1.File) task.File {
	return task.File{Path: m.GetPath(), Mode: m.GetMode(), Content: m.GetContent(), Size: m.GetSize()}
}

// FromSecrets returns the message that is encrypted into Spec.Secrets.
func FromSecrets(s *task.Secrets) *ecsv1.Secrets {
	if s == nil {
		return nil
	}
	m := &ecsv1.Secrets{Env: s.Env, Stdin: s.Stdin, Files: s.Files, FilesTar: s.FilesTar}
	if s.Auth != nil {
		m.HasAuth = true
		m.Username, m.Password, m.Email = s.Auth.Username, s.Auth.Password, s.Auth.Email
	}
	return m
}

// ToSecrets returns the secrets of a decrypted message.
func ToSecrets(m *ecsv1.Secrets) *task.Secrets {
	if m == nil {
		return nil
	}
	s := &task.Secrets{Env: m.GetEnv(), Stdin: m.GetStdin(), Files: m.GetFiles(), FilesTar: m.GetFilesTar()}
	if m.GetHasAuth() {
		s.Auth = &task.RegistryAuth{Username: m.GetUsername(), Password: m.GetPassword(), Email: m.GetEmail()}
	}
	return s
}

func fromTTYSize(s task.TTYSize) *ecsv1.WindowSize {
	if s == (task.TTYSize{}) {
		return nil
	}
	return &ecsv1.WindowSize{Rows: uint32(s.Rows), Cols: uint32(s.Cols)}
}
