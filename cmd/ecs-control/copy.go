package main

import "ecs/internal/pki/clusterfiles"

// separateCopy replaces the settings that would connect a copy for drills to the original
// cluster. Operators start a copy with the files of a backup, or with those of a live node.
func (o *options) separateCopy() {
	files, isCopy := clusterfiles.OfCopy(o.DataDir)
	if !isCopy {
		return
	}
	o.Trust.Use(files)
	o.caKey, o.Join, o.instanceOptions = files.CAKey, nil, instanceOptions{}
}
