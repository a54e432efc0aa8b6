package oci

import (
	"encoding/json"
	"os"
	"path"
	"slices"
	"strings"

	securejoin "github.com/cyphar/filepath-securejoin"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"ecs/agent/runtime/cdi"
	"ecs/agent/runtime/dataset"
)

// Additions holds what a container gets besides the configuration of its reference container.
type Additions struct {
	Datasets []dataset.Bind
	GPUs     *cdi.Devices // GPUs may be nil.
}

// withAdditions returns a copy of c with the additions.
func (c config) withAdditions(a Additions) *config {
	// The data sets come first. If a symbolic link of the image leads one of them to the place of another mount, such
	// as the directory of ecs-init, that other mount then stays on top.
	var data []object
	for _, b := range a.Datasets {
		options := []string{"bind", "ro", "private"} // With "rprivate", crun would make the bind recursive.
		mount := specs.Mount{Type: "bind", Source: b.Source, Destination: b.Target, Options: options}
		data = append(data, objectOf(mount))
	}
	c.mounts = slices.Concat(data, c.mounts)
	if a.GPUs == nil {
		return &c
	}
	edits := a.GPUs.Edits
	for _, m := range edits.Mounts {
		c.mounts = append(c.mounts, objectOf(m))
	}
	c.env = slices.Concat(c.env, edits.Process.Env)
	resources := appended(c.linux.child("resources"), "devices", edits.Linux.Resources.Devices)
	c.linux = appended(c.linux, "devices", edits.Linux.Devices).with("resources", resources)
	c.all = c.all.with("hooks", withOwnEnv(*edits.Hooks))
	return &c
}

// makeParents creates the directories above the data sets, because crun would give them the mode 1755. root is the
// host path of the container's root file system. Errors are left to the OCI runtime, which meets them again.
func (a Additions) makeParents(root string) {
	for _, b := range a.Datasets {
		isInside := slices.ContainsFunc(a.Datasets, func(outer dataset.Bind) bool {
			return strings.HasPrefix(b.Target, outer.Target+"/")
		})
		if isInside {
			continue
		}
		// The resolved path stays valid, because the container has no process yet that could change a symbolic link.
		if parent, err := securejoin.SecureJoin(root, path.Dir(b.Target)); err == nil {
			_ = os.MkdirAll(parent, 0o755)
		}
	}
}

// withOwnEnv gives an environment to each hook that has none. Hooks run as root outside the container, and would
// otherwise inherit the image's variables from runc, such as LD_PRELOAD.
func withOwnEnv(all specs.Hooks) specs.Hooks {
	//lint:ignore SA1019 CDI files may still have the deprecated hook prestart.
	lists := []*[]specs.Hook{&all.Prestart, &all.CreateRuntime, &all.CreateContainer}
	for _, list := range lists {
		*list = slices.Clone(*list)
		for i, hook := range *list {
			if len(hook.Env) == 0 {
				(*list)[i].Env = []string{"PATH=" + os.Getenv("PATH")}
			}
		}
	}
	return all
}

// objectOf converts a struct of the OCI specification.
func objectOf(value any) object { return object{}.with("value", value).child("value") }

// appended returns a copy of o with further elements in the named list.
func appended[T any](o object, name string, more []T) object {
	var list []object
	_ = json.Unmarshal(o[name], &list) // The list need not exist.
	for _, element := range more {
		list = append(list, objectOf(element))
	}
	return o.with(name, list)
}
