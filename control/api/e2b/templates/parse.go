package templates

import (
	"cmp"
	"io"
	"strings"

	"ecs/control/api/e2b"
	"ecs/control/sandbox/templates"
	"ecs/control/state"
	"ecs/internal/task"
)

// These bound a template's resources. The nodes' capacity and the key's ceilings are checked only when the build starts.
const (
	maxCPUs                  = 1024
	minMemoryMB, maxMemoryMB = task.MinExecMemory >> 20, 1 << 24
)

// maxCredentials limits the user and the password for a registry together, in bytes.
const maxCredentials = 16 << 10

// parseBuildRequest parses the body that announces a build. It sets the names and the resources.
func parseBuildRequest(body io.Reader) (b state.RequestBuild, err error) {
	var name, alias string
	var tags []string
	var freeDisk int64 // accepted but ignored, because a sandbox has no disk of its own
	err = e2b.ParseMembers(body, map[string]any{"name": &name, "alias": &alias, "tags": &tags, "cpuCount": &b.CPUs, "memoryMB": &b.MemoryMB, "minFreeDiskMb": &freeDisk})
	switch {
	case err != nil:
		return b, err
	case b.CPUs < 0 || b.CPUs > maxCPUs:
		return b, e2b.Invalid("cpuCount must be between 1 and %d", maxCPUs)
	case b.MemoryMB != 0 && (b.MemoryMB < minMemoryMB || b.MemoryMB > maxMemoryMB):
		return b, e2b.Invalid("memoryMB must be between %d and %d", minMemoryMB, maxMemoryMB)
	}
	name = cmp.Or(name, alias)
	if strings.Contains(name, ":") || len(tags) == 0 {
		stored, err := StoredName(name)
		if err != nil {
			return b, err
		}
		_, tag, _ := strings.Cut(stored, ":")
		tags = append([]string{tag}, tags...)
	}
	b.Names, err = withTags(name, tags)
	return b, err
}

// order is the body that starts a build.
type order struct {
	recipe                  templates.Recipe
	fromImage, fromTemplate string
	auth                    *task.RegistryAuth
	force                   bool // no other build's result may be used
}

func parseOrder(body io.Reader) (o order, err error) {
	var login *registryLogin
	var steps []struct {
		templates.Step
		Force bool
	}
	err = e2b.ParseMembers(body, map[string]any{"fromImage": &o.fromImage, "fromTemplate": &o.fromTemplate, "fromImageRegistry": &login,
		"force": &o.force, "steps": &steps, "startCmd": &o.recipe.Start, "readyCmd": &o.recipe.Ready})
	if err != nil {
		return o, err
	}
	if (o.fromImage == "") == (o.fromTemplate == "") {
		return o, e2b.Invalid("a build needs either fromImage or fromTemplate")
	}
	for _, s := range steps {
		o.recipe.Steps, o.force = append(o.recipe.Steps, s.Step), o.force || s.Force
	}
	if err := o.recipe.Check(); err != nil {
		return o, e2b.Invalid("%v", err)
	}
	if login != nil {
		o.auth, err = login.auth()
	}
	return o, err
}

type registryLogin struct{ Type, Username, Password, ServiceAccountJSON string }

func (l registryLogin) auth() (*task.RegistryAuth, error) {
	switch l.Type {
	case "registry":
	case "gcp":
		l.Username, l.Password = "_json_key", l.ServiceAccountJSON
	case "aws":
		return nil, e2b.Unsupported("access keys of AWS for a registry; give fromImage the user AWS and the password from `aws ecr get-login-password`")
	default:
		return nil, e2b.Invalid("the type of fromImageRegistry must be registry or gcp")
	}
	if l.Username == "" || l.Password == "" || strings.Contains(l.Username, ":") || len(l.Username)+len(l.Password) > maxCredentials {
		return nil, e2b.Invalid("the registry needs a user without a colon and a password, of at most %d bytes together", maxCredentials)
	}
	return &task.RegistryAuth{Username: l.Username, Password: l.Password}, nil
}
