package life

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/internal/wait"
	"ecs/ops/gce"
)

const (
	removeWithin = time.Hour
	// removeAttempts outlast a short outage, and IAM's lists, which notice a deletion only after a minute or more.
	removeAttempts = 20
)

// look makes sure that the removal can be verified, and that it will find nothing that this run has not made.
func (c *Cluster) look(ctx context.Context) (err error) {
	if c.google, err = gce.NewClients(ctx, c.Project); err != nil {
		return err
	}
	c.manager = gce.New(c.google, c.Deployment, func(line string) { c.Say("%s", line) })
	found, err := c.leftovers(ctx)
	if err != nil {
		return fmt.Errorf("%w\ndocs/operate/gce.md says which APIs and roles the project needs", err)
	}
	if len(found) > 0 {
		return fmt.Errorf("the name %s is in use, so run the test again: %s", c.Name, strings.Join(found, ", "))
	}
	return nil
}

// remove repeats `ecsctl dep remove` until the project's lists have nothing of the cluster.
func (c *Cluster) remove(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, removeWithin)
	defer cancel()
	if err := guarded(func() error { return c.undoAsOwner(ctx) }); err != nil {
		c.Say("The network's owner has not undone everything: %v", err) // An early failure leaves nothing to undo.
	}
	for attempt := 1; ; attempt++ {
		err := c.removeOnce(ctx)
		if err == nil || attempt == removeAttempts || ctx.Err() != nil {
			return err
		}
		c.Say("Trying again, because %v", err)
	}
}

func (c *Cluster) removeOnce(ctx context.Context) error {
	stdout, stderr, err := c.ecsctl(ctx, "dep", "remove", "--yes", c.Path)
	for _, command := range ownerCommands(stdout + stderr) {
		if !slices.Contains(c.undoing, command) {
			c.undoing = append(c.undoing, command)
		}
	}
	// What an interrupted command has asked for may appear only now.
	if err := errors.Join(err, wait.Sleep(ctx, c.pause)); err != nil {
		return err
	}
	left, err := c.leftovers(ctx)
	if err == nil && len(left) > 0 {
		err = fmt.Errorf("the project still has: %s", strings.Join(left, ", "))
	}
	return err
}
