package cluster

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/daemon/admin"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/pki/seal"
)

// initMark is a file beside the files of a new cluster that exists while `ecsctl cluster
// init` creates them and until the cluster is formed. It holds the hash of the new authority,
// which distinguishes the files of an interrupted run from those of another cluster.
type initMark struct{ path string }

func MarkIn(files clusterfiles.Places) initMark {
	return initMark{filepath.Join(filepath.Dir(files.Cert), "cluster-init")}
}

const markText = "`ecsctl cluster init` was interrupted: run it again. It creates the cluster of this authority:\n"

func (m initMark) write(ca *pki.CA) error {
	pin, err := pki.Pin(ca.CertPEM())
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(m.path), 0o755); err != nil {
		return err
	}
	return clusterfiles.WriteSecret(m.path, markText+hex.EncodeToString(pin[:])+"\n")
}

// Of reports whether an interrupted run has created the authority in caFile.
func (m initMark) Of(caFile string) (bool, error) {
	text, err := os.ReadFile(m.path)
	if err != nil {
		return false, ignoreMissing(err)
	}
	ca, err := os.ReadFile(caFile)
	if err != nil {
		return false, ignoreMissing(err)
	}
	pin, err := pki.Pin(ca)
	return err == nil && strings.HasSuffix(string(text), hex.EncodeToString(pin[:])+"\n"), nil
}

func (m initMark) remove() error { return ignoreMissing(os.Remove(m.path)) }

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// writeCluster creates the authority and keys of a new cluster and the certificate of its
// first control node, where the waiting daemon expects them. It replaces the files of an
// interrupted run, which no daemon has used yet.
func writeCluster(name string, awaited *admin.Awaited) error {
	mark := MarkIn(awaited.Files)
	ours, err := mark.Of(awaited.Files.CA)
	if err != nil {
		return err
	}
	if ours {
		for _, path := range awaited.Files.All() {
			if err := ignoreMissing(os.Remove(path)); err != nil {
				return err
			}
		}
	}
	if err := awaited.Files.Free(); err != nil {
		return fmt.Errorf("this machine has files of another cluster. To join that cluster, use the join command that `ecsctl cluster init` prints there. "+
			"To create a new one, move the files away: %w", err)
	}
	// Settings may be left from the cluster that this machine was in before.
	if err := errors.Join(mark.remove(), ignoreMissing(os.Remove(awaited.Files.Settings))); err != nil {
		return err
	}
	made, ca, err := newCluster(name, time.Now())
	if err != nil {
		return err
	}
	if err := mark.write(ca); err != nil {
		return err
	}
	if err := clusterfiles.WriteAdmission(awaited.Files, made); err != nil {
		return err
	}
	return handTo(awaited)
}

// newCluster creates the content of the first control node's files.
func newCluster(name string, now time.Time) (made clusterfiles.Admission, ca *pki.CA, err error) {
	if ca, err = pki.NewCA(name, now); err != nil {
		return made, nil, cli.Usagef("%w", err)
	}
	made.Authority, made.AuthorityKey = ca.CertPEM(), ca.KeyPEM()
	id := pki.Identity{Cluster: name, Role: pki.RoleControl, ID: ulid.Make().String()}
	var certErr, gossipErr, sealErr error
	made.Cert, made.Key, certErr = ca.Issue(id, nil, now, pki.NodeLifetime)
	made.GossipKey, gossipErr = seal.NewKey()
	made.SealKey, sealErr = seal.NewKey()
	return made, ca, errors.Join(certErr, gossipErr, sealErr)
}
