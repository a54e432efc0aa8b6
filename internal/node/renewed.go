package node

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"ecs/internal/pki"
)

// renewedFile, in the data directory, is the last certificate that the node renewed. The
// daemon does not write to the file of --cert, because it may not have the permission.
const renewedFile = "renewed.crt"

// RenewedCert returns the path of the renewed certificate.
func (d *DataDir) RenewedCert() string { return d.Path(renewedFile) }

// useRenewed loads the renewed certificate from dataDir if it is better than the current
// one. Its error is only logged, because an unusable file must not prevent the node from
// starting.
func useRenewed(node *pki.Node, dataDir string) error {
	path := filepath.Join(dataDir, renewedFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = node.ReplaceIfBetter(text, time.Now())
	}
	if err != nil {
		return fmt.Errorf("%s is ignored: %w", path, err)
	}
	return nil
}

// Warnings returns problems with the certificate that Load has read, although the node
// can start with it.
func (t *Trust) Warnings(name string) (warnings []string) {
	if t.node == nil {
		return nil
	}
	if t.renewed != nil {
		warnings = append(warnings, t.renewed.Error())
	}
	if text := pki.Ending(t.node.Identity(), name, t.node.Expires(), time.Now()); text != "" {
		warnings = append(warnings, text)
	}
	return warnings
}

// WarnOfCertificate logs the warnings. A node with an expired certificate still runs, so
// that it can report this in its log and in /readyz.
func (t *Trust) WarnOfCertificate(log *slog.Logger, name string) {
	if t.renewed != nil {
		log.Warn("a renewed certificate is not used", "err", t.renewed)
	}
	warnOfEnding(log, t.node, name)
}

func warnOfEnding(log *slog.Logger, node *pki.Node, name string) {
	now := time.Now()
	text := pki.Ending(node.Identity(), name, node.Expires(), now)
	switch {
	case text == "":
	case now.Before(node.Expires()):
		log.Warn(text, "expires", node.Expires())
	default:
		log.Error(text, "expires", node.Expires())
	}
}
