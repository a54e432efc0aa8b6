package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"ecs/internal/atomicfile"
	"ecs/internal/gossip"
	"ecs/internal/pki/clusterfiles"
)

// keptRing is the content of clusterfiles.GossipRing, which only its owner can read.
type keptRing struct {
	Version uint64   `json:"version"`
	Keys    [][]byte `json:"keys"` // the first encrypts
	// Began is the id of the key that the settings named when the ring was stored. If an operator sets another
	// key, the node uses that key until the cluster sends a new ring.
	Began string `json:"began"`
}

// Keyring returns the node's last gossip keys, or else the key in its settings, and
// stores all later ones.
func (d *DataDir) Keyring(fromSettings []byte) (*gossip.Keyring, error) {
	began := gossip.KeyID(fromSettings)
	start := gossip.Ring{Keys: [][]byte{fromSettings}}
	text, err := os.ReadFile(d.Path(clusterfiles.GossipRing))
	if err == nil {
		var kept keptRing
		if err = json.Unmarshal(text, &kept); err == nil && kept.Began == began {
			start = gossip.Ring{Version: kept.Version, Keys: kept.Keys}
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the gossip keys in %s (if you remove the file, the node starts with --gossip-key again): %w", d.Path(clusterfiles.GossipRing), err)
	}
	keyring, err := gossip.NewKeyring(start, func(r gossip.Ring) error {
		text, err := json.Marshal(keptRing{Version: r.Version, Keys: r.Keys, Began: began})
		if err != nil {
			return err
		}
		return atomicfile.WriteSync(d.Path(clusterfiles.GossipRing), append(text, '\n'), 0o600)
	})
	if err != nil {
		return nil, fmt.Errorf("use the gossip keys in %s: %w", d.Path(clusterfiles.GossipRing), err)
	}
	return keyring, nil
}
