package clusterfiles

import "io/fs"

// ownerOf returns the ids that leave an owner unchanged, because Windows has no numeric ones.
func ownerOf(fs.FileInfo) (uid, gid int) { return -1, -1 }
