package main

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/internal/task"
	"ecs/proto/api"
)

func (a *app) nodesCommand() *cobra.Command {
	return group("nodes", "List the nodes that run tasks, and drain them",
		a.nodesList(), a.nodesShow(), a.nodesDrain("drain", "Stop placing new tasks on nodes; running tasks continue", true),
		a.nodesDrain("undrain", "Allow new tasks on drained nodes again", false))
}

func (a *app) nodesList() *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List nodes with their free resources", Args: none}
	json := asJSON(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		client, err := a.client()
		if err != nil {
			return err
		}
		defer client.Close()
		nodes, err := client.Nodes(c.Context())
		if err != nil {
			return err
		}
		if *json {
			return printJSON(a.stdout, api.NodeList{Nodes: nodes})
		}
		err = errors.Join(nodeTable(nodes).print(a.stdout), printLacks(a.stdout, nodes))
		if info, unknown := client.Cluster(c.Context()); unknown == nil {
			err = errors.Join(err, printUnregistered(a.stdout, info.Members))
		}
		return err
	}
	return c
}

// printLacks prints, below the table, what nodes can't do and why. Nodes with the same
// reason share a paragraph.
func printLacks(w io.Writer, nodes []api.Node) error {
	type lack struct{ what, why string }
	var lacks []lack
	names := map[lack][]string{}
	add := func(n api.Node, what, why string) {
		if why == "" || n.Status == string(task.Lost) || n.Status == string(task.Left) {
			return
		}
		l := lack{what, why}
		if names[l] == nil {
			lacks = append(lacks, l)
		}
		names[l] = append(names[l], cell(n.Name))
	}
	for _, n := range nodes {
		add(n, "No tasks for", n.Unfit)
		add(n, "No network on", n.Attributes[task.AttributeEgressWhy])
		add(n, "No gVisor on", n.Attributes[task.AttributeGVisorWhy])
		add(n, "No direct starts on", n.Attributes[task.AttributeDirectWhy])
	}
	for _, l := range lacks {
		if _, err := fmt.Fprintf(w, "\n%s %s: %s\n", l.what, strings.Join(names[l], ", "), cell(l.why)); err != nil {
			return err
		}
	}
	return nil
}

// printUnregistered prints which agents can't register yet, and why. They are not in the
// table, because the cluster has no more information about them.
func printUnregistered(w io.Writer, members []api.Member) error {
	for _, m := range members {
		if m.Problem == "" {
			continue
		}
		if _, err := fmt.Fprintf(w, "\nNot registered yet, %s in zone %s: %s\n", cell(m.Name), cell(m.Zone), cell(m.Problem)); err != nil {
			return err
		}
	}
	return nil
}

func nodeTable(nodes []api.Node) *table {
	t := &table{header: []string{"NAME", "ZONE", "STATUS", "TASKS", "CPU FREE", "MEMORY FREE", "NETWORK", "RUNTIME", "ENGINE", "VERSION", "ID"}}
	byName := slices.SortedFunc(slices.Values(nodes), func(a, b api.Node) int { return strings.Compare(a.Name, b.Name) })
	for _, n := range byName {
		t.add(n.Name, n.Zone, nodeStatus(n), strconv.Itoa(n.Attempts),
			n.Free.CPU.String()+" of "+n.Capacity.CPU.String(),
			bytesText(int64(n.Free.Memory))+" of "+bytesText(int64(n.Capacity.Memory)),
			nodeNetwork(n), nodeRuntime(n), engineName(n.Engine), n.Version, n.ID)
	}
	// Most clusters have nothing to show in these.
	for _, column := range []struct {
		name string
		of   func(api.Node) string
	}{{"ISOLATION", nodeIsolation}, {"TEAM", func(n api.Node) string { return n.Team }}, {"LABELS", nodeLabels}} {
		if slices.ContainsFunc(nodes, func(n api.Node) bool { return column.of(n) != "" }) {
			t.header = append(t.header, column.name)
			for i, n := range byName {
				t.rows[i] = append(t.rows[i], column.of(n))
			}
		}
	}
	return t
}

// nodeRuntime returns what starts a node's tasks without network.
func nodeRuntime(n api.Node) string {
	if program := n.Attributes[task.AttributeDirect]; program != "" {
		return "direct/" + program
	}
	return "docker"
}

// nodeIsolation returns the isolation that a node offers beside the default.
func nodeIsolation(n api.Node) string {
	if n.Attributes[task.AttributeGVisor] == "true" {
		return api.IsolationGVisor
	}
	return ""
}

func nodeLabels(n api.Node) string {
	var all []string
	for _, name := range slices.Sorted(maps.Keys(n.Labels)) {
		all = append(all, name+"="+n.Labels[name])
	}
	return strings.Join(all, ",")
}

// engineName returns the start of an engine's description: its version and image store.
func engineName(description string) string {
	parts := strings.SplitN(description, ", ", 3)
	return strings.Join(parts[:min(2, len(parts))], ", ")
}

// nodeNetwork returns the network that a node can give to tasks.
func nodeNetwork(n api.Node) string {
	if n.Attributes[task.AttributeEgress] == "true" {
		return string(task.NetworkEgress)
	}
	return string(task.NetworkNone)
}

// nodeStatus returns a node's status with the reason if it accepts no tasks.
func nodeStatus(n api.Node) string {
	status := n.Status
	if n.Drain && status == "ready" {
		status = "draining"
	}
	if n.Unfit != "" {
		status += ", unfit"
	}
	return status
}

func (a *app) nodesShow() *cobra.Command {
	c := &cobra.Command{Use: "show NODE", Short: "Show a node, by name or id", Args: exactlyOne("a node's name or id")}
	json := asJSON(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		client, err := a.client()
		if err != nil {
			return err
		}
		defer client.Close()
		n, err := client.Node(c.Context(), args[0])
		if err != nil {
			return fmt.Errorf("show node %s: %w", args[0], named(err, listsNodes))
		}
		if *json {
			return printJSON(a.stdout, n)
		}
		return showNode(a.stdout, n, time.Now())
	}
	return c
}

func showNode(w io.Writer, n *api.Node, now time.Time) error {
	s := newSheet(w)
	s.line("Node", n.Name)
	s.line("Id", n.ID)
	s.line("Zone", n.Zone)
	s.line("Labels", nodeLabels(*n))
	s.line("Reserved for the team", n.Team)
	s.line("Status", nodeStatus(*n))
	s.line("Accepts no tasks because", n.Unfit)
	s.line("Tasks", strconv.Itoa(n.Attempts))
	s.line("CPU", fmt.Sprintf("%s, %s reserved, %s free", n.Capacity.CPU, n.Reserved.CPU, n.Free.CPU))
	s.line("Memory", fmt.Sprintf("%s, %s reserved, %s free", bytesText(int64(n.Capacity.Memory)),
		bytesText(int64(n.Reserved.Memory)), bytesText(int64(n.Free.Memory))))
	s.line("Engine", n.Engine)
	s.line("Version", n.Version)
	s.line("Registered", when(n.RegisteredAt, now))
	s.line("Lease epoch", strconv.FormatUint(n.Epoch, 10))
	for _, name := range slices.Sorted(maps.Keys(n.Attributes)) {
		s.line("Attribute "+name, n.Attributes[name])
	}
	return s.w.Flush()
}

func (a *app) nodesDrain(verb, short string, drain bool) *cobra.Command {
	c := &cobra.Command{Use: verb + " NODE...", Short: short, Args: atLeastOne("a node's name or id")}
	json := asJSON(c)
	c.RunE = func(c *cobra.Command, names []string) error {
		client, err := a.client()
		if err != nil {
			return err
		}
		defer client.Close()
		nodes := []api.Node{}
		var faults []error
		for _, name := range names {
			n, err := client.Drain(c.Context(), name, drain)
			if err != nil {
				faults = append(faults, fmt.Errorf("%s node %s: %w", verb, name, named(err, listsNodes)))
				continue
			}
			nodes = append(nodes, *n)
		}
		if *json {
			return errors.Join(append(faults, printJSON(a.stdout, api.NodeList{Nodes: nodes}))...)
		}
		for _, n := range nodes {
			fmt.Fprintf(a.stdout, "%s %s, %d tasks\n", cell(n.Name), cell(nodeStatus(n)), n.Attempts)
		}
		return errors.Join(faults...)
	}
	return c
}
