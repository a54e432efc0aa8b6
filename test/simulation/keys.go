package simulation

import "ecs/control/auth"

// Secret is the secret that a Client sends.
const Secret = "secret"

// authenticator returns how a control node checks API keys, and where it keeps the first admin key.
func (c *Cluster) authenticator(node string) (auth.Authenticator, auth.FirstKey) {
	switch {
	case c.opts.RealKeys:
		return nil, firstAdmin{}
	case c.opts.FirstKey != nil:
		return anyone{}, c.opts.FirstKey(node)
	}
	return anyone{}, nil
}

// firstAdmin makes Admin the first key of a cluster.
type firstAdmin struct{}

func (firstAdmin) Draw() (key, secret string, err error) { return Admin, Secret, nil }

func (firstAdmin) Kept() (string, error) { return "", nil }

func (firstAdmin) Tell() {}

func (firstAdmin) Drop() error { return nil }
