package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"ecs/internal/daemon/admin"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/usage"
)

// Identity is the control node for which a snapshot is restored.
type Identity struct {
	id      string
	renewed []byte // a new certificate, if the node's own has expired
}

// RaftPort is the default port of Raft.
const RaftPort = "7449"

// ControlCerts are the default paths of a control node's certificate.
var ControlCerts = []string{"/etc/ecs/control.crt", "/etc/ecs/node.crt"}

// ReadIdentity reads a control node's certificate from a file, or from one of ControlCerts if
// cert is empty.
func ReadIdentity(cert string) (Identity, error) {
	for _, usual := range ControlCerts {
		if _, err := os.Stat(usual); cert == "" && err == nil {
			cert = usual
		}
	}
	if cert == "" {
		return Identity{}, usage.Errorf("this machine has no certificate of a control node (%s): restore the files in /etc/ecs from a backup, or use --cert; a drill with --copy needs none",
			strings.Join(ControlCerts, ", "))
	}
	id, err := pki.IdentityInFile(cert)
	if err != nil {
		return Identity{}, err
	}
	if id.Role != pki.RoleControl {
		return Identity{}, fmt.Errorf("%s is the certificate of an %s, not of a control node", cert, id.Role)
	}
	renewed, err := renew(cert)
	return Identity{id.ID, renewed}, err
}

// renew returns a new certificate if the one in the file has expired, as it may have in an old
// backup, and nil otherwise. It needs the node's key, the authority's certificate and the
// authority's key in the same directory. Without the first two it leaves the certificate alone.
func renew(cert string) ([]byte, error) {
	dir := filepath.Dir(cert)
	node, err := pki.LoadNode(filepath.Join(dir, clusterfiles.CACert), cert, strings.TrimSuffix(cert, ".crt")+".key")
	if err != nil || time.Now().Before(node.Expires()) {
		return nil, nil // If the files are broken, the daemon reports that when it starts.
	}
	ca, err := clusterfiles.OpenCA(dir)
	if err != nil {
		return nil, fmt.Errorf("the certificate %s expired at %s and can't be renewed: %w", cert, node.Expires().Local().Format(time.DateTime), err)
	}
	request, err := node.Request()
	if err != nil {
		return nil, err
	}
	return ca.Sign(request, node.Identity(), time.Now(), pki.NodeLifetime)
}

// Restore turns the data directory of a stopped control node into the only member of a new
// incarnation of the cluster, with the state of a snapshot. It returns a report for the operator,
// one line per item. This process permanently becomes the user who owns the directory.
func Restore(dataDir string, self Identity, raftAddr string, saved *Contents, log *slog.Logger) ([]string, error) {
	if _, isCopy := clusterfiles.OfCopy(dataDir); isCopy {
		return nil, usage.Errorf("%s contains a copy from a drill: stop its control node and empty that directory first", dataDir)
	}
	if err := saved.checkNode(self.id); err != nil {
		return nil, err
	}
	var record bytes.Buffer
	if err := saved.Restored().Write(&record); err != nil {
		return nil, err
	}
	if err := becomeOwner(dataDir); err != nil {
		return nil, err
	}
	return restoreLog(dataDir, self, raftAddr, &record, saved.term, log)
}

// NodeIn returns the id of the node to which a data directory belongs.
func NodeIn(dataDir string) (string, error) {
	id, err := admin.ReadFile(filepath.Join(dataDir, "node-id"))
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("%s is not the data directory of a node", dataDir)
	}
	return strings.TrimSpace(string(id)), err
}

// ReadSurvivor reads the state on the disk of a stopped control node, for Recover.
func ReadSurvivor(dataDir string, log *slog.Logger) (*Contents, error) {
	c := &Contents{uncommitted: true}
	err := asOwner(dataDir, func() (err error) {
		c.store, err = readLog(dataDir, log)
		return err
	})
	if err != nil {
		return nil, err
	}
	c.State = c.store.Snapshot()
	return c, nil
}

// Recover is like Restore, but takes the state that the control node has on its own disk. Of saved it takes only the
// revocations, because the node may have run since ReadSurvivor.
func Recover(dataDir, id string, saved *Contents, log *slog.Logger) ([]string, error) {
	if err := saved.checkNode(id); err != nil {
		return nil, err
	}
	if err := becomeOwner(dataDir); err != nil {
		return nil, err
	}
	return recoverLog(dataDir, id, saved.Restored(), log)
}

// checkNode refuses a control node whose certificates another backup revokes, because no control node could join it.
func (c *Contents) checkNode(id string) error {
	if c.State.RevokedNode(id) != nil || c.Restored().RevokedNode(id) == nil {
		return nil
	}
	return usage.Errorf("nothing was changed, because the certificates of the control node %s were revoked: "+
		"use another control node, or restore a backup, which issues a new certificate", id)
}
