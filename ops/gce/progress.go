package gce

import (
	"context"
	"fmt"
	"strings"

	"ecs/internal/wait"
	"ecs/proto/api"
)

// SetAgents writes the wanted number of agents. The Scaler on the leading control node
// carries it out; AwaitAgents shows how it goes.
func (m *Manager) SetAgents(ctx context.Context, wanted Scale) error {
	if err := m.project.begin(ctx); err != nil {
		return err
	}
	now, err := m.store.presentScale(ctx)
	if err != nil {
		return err
	}
	now.Min, now.Max, now.Zones = wanted.Min, wanted.Max, m.d.Zones
	return m.store.setScale(ctx, *now)
}

// await calls check until it reports that it is done, and prints each new state that it
// returns.
func (m *Manager) await(ctx context.Context, check func() (state string, done bool, err error)) error {
	for told := ""; ; {
		state, done, err := check()
		if err != nil {
			return err
		}
		if state != told && state != "" {
			m.project.say("%s", state)
			told = state
		}
		if done {
			return nil
		}
		if err := wait.Sleep(ctx, m.lookEvery); err != nil {
			return err
		}
	}
}

// AwaitAgents waits until the number of agents is within the Scale, and all of them work
// and have the newest version.
func (m *Manager) AwaitAgents(ctx context.Context, fleet Fleet) error {
	return m.await(ctx, func() (string, bool, error) { return m.agentsState(ctx, fleet) })
}

func (m *Manager) agentsState(ctx context.Context, fleet Fleet) (state string, done bool, err error) {
	scale, err := m.store.presentScale(ctx)
	if err != nil {
		return "", false, err
	}
	agents, err := NewScaler(m, fleet).agents(ctx, scale)
	if err != nil {
		return "", false, err
	}
	ready, starting, leaving, outdated := 0, 0, 0, 0
	for _, a := range agents {
		switch {
		case a.Leaving || a.ends():
			leaving++
		case !a.current:
			outdated++
		case a.ready():
			ready++
		default:
			starting++
		}
	}
	parts := []string{fmt.Sprintf("%s agents wanted beside the control nodes: %d ready", scale, ready)}
	for _, p := range []struct {
		n    int
		what string
	}{{starting, "starting"}, {leaving, "leaving"}, {outdated, "to be replaced"}} {
		if p.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", p.n, p.what))
		}
	}
	done = ready >= scale.Min && ready <= scale.Max && starting+leaving+outdated == 0
	return strings.Join(parts, ", "), done, nil
}

// AwaitNodes waits until all control nodes vote and every machine runs tasks.
func (m *Manager) AwaitNodes(ctx context.Context, fleet Fleet) error {
	state := ""
	err := m.await(ctx, func() (string, bool, error) {
		all, err := m.Instances(ctx)
		if err != nil {
			return "", false, err
		}
		view, err := lookAt(ctx, fleet)
		if err != nil {
			return "", false, err
		}
		ready, votes := 0, view.votes()
		for _, i := range all {
			if a := (&agent{Instance: i, node: view.agents[i.Name]}); a.ready() {
				ready++
			}
		}
		if ready == len(all) && votes >= m.d.ControlNodes {
			return "", true, nil
		}
		state = fmt.Sprintf("%d of %d control nodes vote, and %d of %d machines run tasks", votes, m.d.ControlNodes, ready, len(all))
		return state, false, nil
	})
	if err != nil && ctx.Err() != nil && state != "" {
		return fmt.Errorf("the cluster is not complete: %s; `journalctl` on the others has the reason: %w", state, err)
	}
	return err
}

// nodesByName returns the agents that the cluster knows, by name. A machine whose agent got a
// new key has an old entry, too, for some time. The one that works counts.
func nodesByName(ctx context.Context, fleet Fleet) (map[string]*api.Node, error) {
	nodes, err := fleet.Nodes(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the agents: %w", err)
	}
	byName := make(map[string]*api.Node, len(nodes))
	for i, n := range nodes {
		if known := byName[n.Name]; known == nil || (&agent{node: known}).silent() {
			byName[n.Name] = &nodes[i]
		}
	}
	return byName, nil
}
