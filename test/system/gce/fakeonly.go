package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"ecs/test/system/gce/life"
)

// steps returns the whole life, with the steps that only a fake can force. It restarts control nodes that many times.
func (s *stage) steps(drains int) []life.Step {
	own := map[string]func(*life.Cluster, context.Context) error{
		"targets": s.reachTargets,
		"upload":  s.upload,
		"preempt": s.preempt,
		"denied":  s.deny,
		"drains": func(c *life.Cluster, ctx context.Context) error {
			return c.UnderLoad(ctx, func() error { return s.drain(ctx, c, drains) })
		},
	}
	steps := life.Steps()
	for n, step := range steps {
		if step.Do == nil {
			steps[n] = life.Step{Name: step.Name, Title: step.Title, Do: own[step.Name]}
		}
	}
	return steps
}

// reachTargets shows that the step network can fail: what was closed to a task is open to the task's machine.
func (s *stage) reachTargets(c *life.Cluster, ctx context.Context) error {
	targets, err := c.ClosedTargets(ctx)
	if err != nil {
		return err
	}
	for _, i := range s.fake.Instances() {
		for _, target := range targets {
			connect := "timeout 10 bash -c ': </dev/tcp/" + strings.Replace(target, ":", "/", 1) + "'"
			if out, err := s.cloud.Machine(i.Name).Run(ctx, connect); err != nil {
				return fmt.Errorf("%s does not reach %s: %w: %s", i.Name, target, err, out)
			}
		}
		routes, err := s.cloud.Machine(i.Name).Run(ctx, "ip -4 route")
		if err != nil || strings.Contains(s.fake.NetworkState(), "subnetworks") != strings.Contains(routes, "198.18.") {
			return errors.Join(fmt.Errorf("want Docker's bridges in 198.18.0.0/15 only in a company's network, "+
				"but %s has:\n%s", i.Name, routes), err)
		}
		c.Say("%s reaches %s", i.Name, strings.Join(targets, ", "))
	}
	return nil
}

// upload wants the agents' account, which may only create objects, to be enough. On a busy host an upload can take so
// long that the agent leaves it to the leader, so there may be several tasks.
func (s *stage) upload(c *life.Cluster, ctx context.Context) error {
	account := "serviceAccount:" + c.Prefix() + "-agent@" + project + ".iam.gserviceaccount.com"
	return life.Eventually(ctx, func() error {
		id, err := c.StoreResult(ctx)
		if err != nil {
			return err
		}
		own := 0
		for name, creator := range s.fake.Creators(project + "-" + c.Prefix() + "-results") {
			if strings.Contains(name, "/"+id+"/") && creator == account {
				own++
			}
		}
		if own != 2 {
			return fmt.Errorf("the agent has written %d objects for task %s, want 2", own, id)
		}
		return nil
	})
}

// preempt has Google take away the Spot machine, and waits until the cluster has another one.
func (s *stage) preempt(c *life.Cluster, ctx context.Context) error {
	agent, err := c.OnlyAgent(ctx)
	if err != nil {
		return err
	}
	return c.UnderLoad(ctx, func() error {
		return c.Outlives(ctx, func() error {
			c.Say("Google takes the Spot machine %s away", agent.Name)
			if err := s.fake.Preempt(ctx, agent.Zone, agent.Name); err != nil {
				return err
			}
			return c.Scale(ctx, 1)
		})
	})
}

// deny takes a permission from the scaler, which no check of ecsctl can notice, and wants the scaler's error in
// scale, inspect and doctor.
func (s *stage) deny(c *life.Cluster, ctx context.Context) error {
	const permission = "compute.instances.create"
	s.fake.Deny(permission)
	defer s.fake.Deny()
	if _, err := c.Ecsctl(ctx, "dep", "scale", "--agents", "2", "--wait", "3m", c.Path); err == nil {
		return errors.New("dep scale has succeeded although the scaler can't create machines")
	}
	if err := c.Expect(ctx, "restores the roles of "+c.Prefix()+"-control@", []string{"dep", "inspect", c.Path}); err != nil {
		return err
	}
	// A control node that is not the leader learns of the error a few seconds later.
	err := life.Eventually(ctx, func() error { return c.Expect(ctx, permission, []string{"doctor", "--cluster"}) })
	if err != nil {
		return err
	}
	return c.Scale(ctx, 1)
}

// drain restarts one control node after the other, which drains it first.
func (s *stage) drain(ctx context.Context, c *life.Cluster, times int) error {
	controls, err := c.Machines(ctx, life.Control)
	if err != nil {
		return err
	}
	for n := range times {
		i := controls[n%len(controls)]
		c.Say("Restart %d of %d: the control node on %s drains and starts again", n+1, times, i.Name)
		if out, err := s.cloud.Machine(i.Name).Run(ctx, "systemctl restart ecs-control"); err != nil {
			return fmt.Errorf("%s: %w: %s", i.Name, err, out)
		}
		if err := c.AwaitBalancer(ctx); err != nil {
			return err
		}
	}
	return nil
}
