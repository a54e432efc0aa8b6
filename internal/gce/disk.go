package gce

// AttributeDiskGB is the attribute that has the size of an instance's disk, unless that is DefaultDiskGB.
const AttributeDiskGB = "ecs-disk-gb"

// DefaultDiskGB is the size of the disks of a deployment that names none.
const DefaultDiskGB = 50
