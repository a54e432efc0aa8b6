package gce

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/api/compute/v1"

	"ecs/internal/lazy"
)

// terminalCodes matches the colors and carriage returns that the boot loader and systemd print.
var terminalCodes = lazy.Regexp("\x1b\\[[0-9;?=!]*[A-Za-z]|\r")

// Console returns the last MB that a machine of the cluster has printed on its serial port,
// without colors. The text can have other control characters.
func (m *Manager) Console(ctx context.Context, machine string) (string, error) {
	all, err := m.Instances(ctx)
	at := slices.IndexFunc(all, func(i *Instance) bool { return i.Name == machine })
	if err != nil && at < 0 { // a partial list is enough if it has the machine
		return "", err
	}
	if len(all) == 0 {
		return "", m.d.noCluster()
	}
	if at < 0 {
		return "", fmt.Errorf("the cluster %s has no machine %q, but these: %s", m.d.Name, machine, namesOf(all))
	}
	i := all[at]
	if i.Status != "RUNNING" {
		return "", fmt.Errorf("the machine %s is %s, and Google shows the serial port only while a machine is RUNNING", i.Name, i.Status)
	}
	return m.machines.console(ctx, i, 0)
}

// console reads a serial port from a position. A negative one counts from the end.
func (ms *machines) console(ctx context.Context, i *Instance, start int64) (string, error) {
	var output *compute.SerialPortOutput
	err := ms.project.request(ctx, "read the serial port of "+i.Name, func() (err error) {
		output, err = ms.project.Compute.Instances.GetSerialPortOutput(ms.d.Project, i.Zone, i.Name).Start(start).Context(ctx).Do()
		return err
	})
	if err != nil {
		return "", err
	}
	return terminalCodes().ReplaceAllString(output.Contents, ""), nil
}

// namesOf lists the first instances for a message.
func namesOf(all []*Instance) string {
	const most = 10
	var names []string
	for _, i := range all[:min(most, len(all))] {
		names = append(names, i.Name)
	}
	if len(all) > most {
		names = append(names, fmt.Sprintf("and %d more", len(all)-most))
	}
	return strings.Join(names, ", ")
}

// logOf returns the command that prints what an instance's start-up script says.
func (d *Deployment) logOf(i *Instance) string {
	return fmt.Sprintf("ecsctl dep logs %s %s", d.Path, i.Name)
}
