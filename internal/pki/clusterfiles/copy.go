package clusterfiles

import (
	"os"
	"path/filepath"
)

// CopyDir is in the data directory of a control node that `ecsctl cluster restore --copy` has
// made. It has the copy's own authority, gossip key and node certificate.
const CopyDir = "copy"

// OfCopy returns the files in CopyDir, and whether the data directory is that of a copy. A copy
// has no seal key of its own, because it must decrypt the secrets of the original.
func OfCopy(dataDir string) (files Places, isCopy bool) {
	dir := filepath.Join(dataDir, CopyDir)
	files = In(dir)
	files.CAKey, files.SealKey = filepath.Join(dir, CAKey), ""
	_, err := os.Lstat(files.Cert)
	return files, err == nil
}
