package doctor

import (
	"context"
	"strings"
	"time"

	"github.com/docker/docker/client"
)

const (
	engineWithin = 10 * time.Second
	leastAPI     = "1.41" // of Engine 20.10
)

// engine asks Docker Engine for its version and settings.
func (m Machine) engine(ctx context.Context) []Finding {
	ctx, cancel := context.WithTimeout(ctx, engineWithin)
	defer cancel()
	options := []client.Opt{client.FromEnv, client.WithAPIVersionNegotiation()}
	if m.Engine != "" {
		options = append(options, client.WithHost(m.Engine))
	}
	c, err := client.NewClientWithOpts(options...)
	if err != nil {
		return []Finding{fault("Correct DOCKER_HOST.", "the address of Docker Engine can't be used: %v", err)}
	}
	defer c.Close()
	info, err := c.Info(ctx)
	if err != nil {
		return []Finding{fault("Start it: systemctl start docker. Its log has the reason if it does not stay up: journalctl -u docker", "Docker Engine does not answer: %v", err)}
	}
	var found []Finding
	if v, err := c.ServerVersion(ctx); err == nil && older(v.APIVersion, leastAPI) {
		found = append(found, fault("Install Docker Engine 20.10 or later.", "Docker Engine %s is too old for ECS", info.ServerVersion))
	}
	if !info.MemoryLimit || !info.PidsLimit || !info.CPUCfsQuota {
		found = append(found, fault("See the finding for cgroups.", "Docker Engine can't limit memory, processes or CPU time of containers"))
	}
	if !info.LiveRestoreEnabled {
		found = append(found, warn(`Add "live-restore": true to /etc/docker/daemon.json, then: systemctl reload docker`, "a restart of Docker Engine ends all running tasks"))
	}
	for _, option := range info.SecurityOptions {
		if strings.Contains(option, "name=seccomp") && strings.Contains(option, "profile=unconfined") {
			found = append(found, fault(`Remove "seccomp-profile": "unconfined" from /etc/docker/daemon.json, then: systemctl restart docker`, "containers may use every system call, which makes escapes easy"))
		}
	}
	return or(found, "Docker Engine %s, %s, cgroup v%s", info.ServerVersion, info.Driver, info.CgroupVersion)
}

// older compares versions of the engine's API, such as 1.41.
func older(a, b string) bool {
	if len(a) != len(b) {
		return len(a) < len(b)
	}
	return a < b
}
