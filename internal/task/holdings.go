package task

import "strings"

// MaxHoldings limits the images and stored layers that a node reports.
const MaxHoldings = 1 << 15

// storedLayerPrefix makes a reference that no image can have, because a tag cannot contain a slash and a port is a number.
const storedLayerPrefix = "layer:/"

// StoredLayerRef returns the reference under which agents report that they have the stored layer with that blob id.
func StoredLayerRef(id string) string { return storedLayerPrefix + id }

// IsStoredLayerRef reports whether a reference is a result of StoredLayerRef.
func IsStoredLayerRef(ref string) bool { return strings.HasPrefix(ref, storedLayerPrefix) }
