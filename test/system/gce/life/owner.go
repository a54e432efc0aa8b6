package life

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ownerCommands returns the commands that ecsctl has printed for the network's owner.
func ownerCommands(said string) (commands []string) {
	for line := range strings.Lines(said) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "gcloud ") {
			commands = append(commands, line)
		}
	}
	return commands
}

// createWithOwner repeats `ecsctl dep create` as long as it has commands for the owner of a Shared VPC.
func (c *Cluster) createWithOwner(ctx context.Context) (string, error) {
	var before []string
	for {
		said, messages, err := c.ecsctl(ctx, "dep", "create", "--image", c.options.Image, "--packages", c.packages, c.Path)
		commands := ownerCommands(messages)
		switch {
		case err == nil || len(commands) == 0 || c.options.hostProject() == "":
			return said, err
		case c.options.Owner == nil:
			err = c.awaitPerson(ctx)
		case slices.Equal(commands, before):
			err = fmt.Errorf("the owner's commands have not helped: %w", err)
		default:
			err = c.runAsOwner(commands)
		}
		if err != nil {
			return "", err
		}
		before = commands
	}
}

// awaitPerson asks instead of trying again, because the next attempt creates machines, which cost money.
func (c *Cluster) awaitPerson(ctx context.Context) error {
	c.Say("Press Enter when the network's owner has run the commands above.")
	read := make(chan error, 1)
	go func() { // Nothing can interrupt a read of the terminal, so it may last until the program ends.
		_, err := c.options.In.ReadString('\n')
		read <- err
	}()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case err := <-read:
		if err != nil {
			return fmt.Errorf("a test in a Shared VPC needs a person at the terminal: %w", err)
		}
		return nil
	}
}

func (c *Cluster) runAsOwner(commands []string) (err error) {
	for _, command := range commands {
		c.Say("The network's owner runs: %s", command)
		err = errors.Join(err, c.options.Owner(command))
	}
	return err
}

// undoAsOwner runs the owner's commands while the service accounts that they name still exist. A person gets them
// after the removal, so that the machines do not cost money meanwhile.
func (c *Cluster) undoAsOwner(ctx context.Context) error {
	if c.options.Owner == nil {
		return nil
	}
	stdout, stderr, err := c.ecsctl(ctx, "dep", "remove", "--dry-run", c.Path)
	return errors.Join(err, c.runAsOwner(ownerCommands(stdout+stderr)))
}
