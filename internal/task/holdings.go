package task

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// MaxHoldings limits the images and stored layers that a node reports.
const MaxHoldings = 1 << 15

// storedLayerPrefix makes a reference that no image can have, because a tag cannot contain a slash and a port is a number.
const storedLayerPrefix = "layer:/"

// StoredLayerRef returns the reference under which agents report that they have a layer for an owner. digest is the one
// under which the owner stores the layer, so the node may also have it from a registry.
func StoredLayerRef(owner, digest string) string {
	sum := sha256.Sum256([]byte(owner + " " + digest))
	return storedLayerPrefix + hex.EncodeToString(sum[:12])
}

// IsStoredLayerRef reports whether a reference is a result of StoredLayerRef.
func IsStoredLayerRef(ref string) bool { return strings.HasPrefix(ref, storedLayerPrefix) }
