package oci

// cgroupParent returns the path of the cgroup below which new containers are made, unless the engine has
// the setting cgroup-parent. It is called for every container.
func cgroupParent() (string, error) { return plainParent, nil }
