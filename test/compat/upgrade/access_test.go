//go:build full

package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"ecs/internal/access"
	"ecs/proto/api"
)

// admit creates an API key and a join token through a control node, whatever the versions
// of the node and of the leader.
func (c *cluster) admit(ctx context.Context, n *node) error {
	client, err := api.New([]string{n.HTTP}, c.Key, c.Secret, api.WithRoots(c.Roots())) // it repeats requests during an election
	if err != nil {
		return err
	}
	defer client.Close()
	key, err := client.MakeKey(ctx, api.KeyRequest{Name: "made at " + n.Name, Role: string(access.Run)})
	if err != nil {
		return fmt.Errorf("create a key at %s, version %s: %w", n.Name, n.runs.version, err)
	}
	c.keys = append(c.keys, key.ID)
	if _, err := client.MakeToken(ctx, api.TokenRequest{Role: roleControl}); err != nil {
		return fmt.Errorf("create a join token at %s, version %s: %w", n.Name, n.runs.version, err)
	}
	c.tokens++
	return nil
}

// admits checks that every control node has all created keys and tokens.
func (c *cluster) admits(ctx context.Context, t *testing.T) {
	t.Helper()
	for _, n := range c.controls() {
		keys, errKeys := n.client.Keys(ctx)
		tokens, errTokens := n.client.Tokens(ctx)
		if err := errors.Join(errKeys, errTokens); err != nil {
			t.Errorf("%s, version %s, does not list keys and tokens: %v", n.Name, n.runs.version, err)
		}
		for _, id := range c.keys {
			if !slices.ContainsFunc(keys, func(k api.Key) bool { return k.ID == id }) {
				t.Errorf("%s, version %s, has lost key %s", n.Name, n.runs.version, id)
			}
		}
		if len(tokens) != c.tokens {
			t.Errorf("%s, version %s, has %d join tokens, want %d", n.Name, n.runs.version, len(tokens), c.tokens)
		}
	}
}
