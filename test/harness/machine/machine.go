// Package machine gives tests whole machines: those of package container, with methods that
// end the test when they fail. Packages can be installed there, services fail and machines
// restart as real ones do.
package machine

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"os"
	"testing"
	"time"

	"ecs/test/harness/machine/container"
)

// Machine is one that runs. Its methods end the test when they fail.
type Machine struct {
	t testing.TB
	m *container.Machine
}

// Start makes a machine of Debian 13 on the host's bridge, with this host name, and
// waits until it has booted. It is removed, with all that is on it, when the test ends.
func Start(t testing.TB, name string) *Machine {
	t.Helper()
	image, err := container.EnsureImage(t.Context(), container.Trixie)
	if err != nil {
		t.Fatal(err)
	}
	m := power(t, container.Config{HostName: name, Image: image})
	m.booted()
	return m
}

// power makes a machine and switches it on.
func power(t testing.TB, c container.Config) *Machine {
	t.Helper()
	own := make([]byte, 4)
	rand.Read(own) // never fails, see its documentation
	c.Cluster = hex.EncodeToString(own)
	c.Name = "machine-" + c.Cluster
	made, err := container.New(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	m := &Machine{t: t, m: made}
	t.Cleanup(m.remove)
	m.must(made.On(t.Context()))
	return m
}

func (m *Machine) remove() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if m.t.Failed() {
		said, err := m.m.Journal(ctx)
		m.t.Logf("--- the machine's journal (%v):\n%s", err, said)
	}
	if err := m.m.Remove(ctx); err != nil {
		m.t.Error(err)
	}
}

func (m *Machine) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// booted waits until systemd has started what it was to start.
func (m *Machine) booted() {
	m.t.Helper()
	m.must(m.m.Booted(m.t.Context()))
}

// Run runs a script with sh, as root, and gives what it printed on both streams.
func (m *Machine) Run(script string) string {
	m.t.Helper()
	out, err := m.Try(script)
	if err != nil {
		m.t.Fatalf("%s\n%v", script, err)
	}
	return out
}

// Try is Run for a script that may fail.
func (m *Machine) Try(script string) (string, error) { return m.m.Run(m.t.Context(), script) }

// TryContext is Try for a script that ends with ctx.
func (m *Machine) TryContext(ctx context.Context, script string) (string, error) {
	return m.m.Run(ctx, script)
}

// Await runs a script again and again until it succeeds, and gives what it printed.
func (m *Machine) Await(within time.Duration, script string) string {
	m.t.Helper()
	out, err := m.m.Await(m.t.Context(), within, script)
	m.must(err)
	return out
}

// Copy copies a file or directory of the host's to a path in the machine, as docker cp
// does.
func (m *Machine) Copy(from, to string) {
	m.t.Helper()
	m.must(m.m.Copy(m.t.Context(), from, to))
}

// Write makes a file in the machine, readable by all.
func (m *Machine) Write(path, text string) {
	m.t.Helper()
	file := m.t.TempDir() + "/file"
	m.must(os.WriteFile(file, []byte(text), 0o644))
	m.Copy(file, path)
}

// Fetch copies a file of the machine's to a path on the host.
func (m *Machine) Fetch(from, to string) {
	m.t.Helper()
	m.must(m.m.Fetch(m.t.Context(), from, to))
}

// Reboot ends all services in good order and boots again. What is in /run is gone, and
// the address may be another one.
func (m *Machine) Reboot() error {
	ctx := m.t.Context()
	if err := m.m.Off(ctx, 100*time.Second); err != nil {
		return err
	}
	if err := m.m.On(ctx); err != nil {
		return err
	}
	return m.m.Booted(ctx)
}

// Address is the machine's IPv4 address, which the host and other machines reach.
func (m *Machine) Address() string {
	m.t.Helper()
	addr, err := m.m.Address(m.t.Context())
	m.must(err)
	return addr
}
