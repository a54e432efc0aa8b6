package life

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"ecs/ops/gce"
	"ecs/proto/api"
)

const scriptFile = "setup.sh"

// The cluster's setup scripts are known by these labels, which they give to the machine's agent.
const (
	firstScript   = "first"
	changedScript = "changed"
)

// labelScript repeats the label gce.created, which the variable would hide and `ecsctl doctor` needs.
const labelScript = `mkdir -p /etc/systemd/system/ecs-agent.service.d
cat >/etc/systemd/system/ecs-agent.service.d/label.conf <<END
[Service]
Environment=ECS_AGENT_LABELS=script=%s,gce.created=$(date -u +%%F)
END
systemctl daemon-reload`

const brokenReason = "this setup script fails on purpose"

func (c *Cluster) writeScript(commands string) error {
	return os.WriteFile(c.file(scriptFile), []byte("#!/bin/sh\nset -e\n"+commands+"\n"), 0o700)
}

func (c *Cluster) writeLabelScript(label string) error {
	return c.writeScript(fmt.Sprintf(labelScript, label))
}

// checkMachines wants every machine to have run the script, and to be in the cluster with this version.
func (c *Cluster) checkMachines(ctx context.Context, version, script string) error {
	all, err := c.Machines(ctx, Control, Agent)
	if err != nil {
		return err
	}
	client, err := c.Connect()
	if err != nil {
		return err
	}
	defer client.Close()
	nodes, err := client.Nodes(ctx)
	if err != nil {
		return err
	}
	for _, i := range all {
		asWanted := func(n api.Node) bool {
			return n.Name == i.Name && n.Version == version && n.Labels["script"] == script
		}
		if !slices.ContainsFunc(nodes, asWanted) {
			return fmt.Errorf("there is no agent %s with version %s and the %s script: %+v", i.Name, version, script, nodes)
		}
		c.report.quietly(func() {
			err = Eventually(ctx, func() error {
				return c.Expect(ctx, "this machine is ready", []string{"dep", "logs", c.Path, i.Name})
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// rollOut runs `ecsctl dep upgrade`, and counts the machines that are new afterwards, and those that are gone.
func (c *Cluster) rollOut(ctx context.Context) (added, gone int, err error) {
	before, err := c.Machines(ctx, Control, Agent)
	if err != nil {
		return 0, 0, err
	}
	_, failed := c.Ecsctl(ctx, "dep", "upgrade", "--packages", c.packages, c.Path)
	after, err := c.Machines(ctx, Control, Agent)
	kept := 0
	for _, old := range before {
		if slices.ContainsFunc(after, func(i *gce.Instance) bool { return i.Name == old.Name }) {
			kept++
		}
	}
	return len(after) - kept, len(before) - kept, errors.Join(failed, err)
}

// upgrade replaces all machines.
func (c *Cluster) upgrade(ctx context.Context) error {
	if err := c.buildPackages(ctx, newVersion); err != nil {
		return err
	}
	if err := c.writeLabelScript(changedScript); err != nil {
		return err
	}
	return c.UnderLoad(ctx, func() error {
		added, gone, err := c.rollOut(ctx)
		if err != nil {
			return err
		}
		if want := controlNodes + 1; added != want || gone != want {
			return fmt.Errorf("the upgrade has added %d machines and deleted %d, want %d of each", added, gone, want)
		}
		return c.checkMachines(ctx, newVersion, changedScript)
	})
}

// breakScript wants an upgrade to fail before it has deleted a machine. With the good script, the next upgrade must
// delete only the machine that has failed.
func (c *Cluster) breakScript(ctx context.Context) error {
	good, err := os.ReadFile(c.file(scriptFile))
	if err != nil {
		return err
	}
	if err := c.writeScript("echo " + brokenReason + "; exit 3"); err != nil {
		return err
	}
	return c.UnderLoad(ctx, func() error {
		added, gone, err := c.rollOut(ctx)
		if err == nil {
			return errors.New("the upgrade has succeeded although the script fails")
		}
		if added != 1 || gone != 0 {
			return fmt.Errorf("the upgrade has added %d machines and deleted %d, want 1 and 0: %w", added, gone, err)
		}
		if err := c.Expect(ctx, brokenReason, []string{"dep", "inspect", c.Path}); err != nil {
			return err
		}
		if err := os.WriteFile(c.file(scriptFile), good, 0o700); err != nil {
			return err
		}
		added, gone, err = c.rollOut(ctx)
		if err == nil && (added != 0 || gone != 1) {
			err = fmt.Errorf("the repair has added %d machines and deleted %d, want 0 and 1", added, gone)
		}
		return err
	})
}
