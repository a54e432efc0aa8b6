package dep

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"ecs/cmd/ecsctl/cluster"
	"ecs/internal/gce"
)

const (
	// controlPort is the port of the HTTP API on instances, for clients of the load balancer.
	controlPort = "443"
	// commonFile, in the control bucket, has the settings that all control nodes share.
	commonFile = "settings.yaml"
	// controlUser is the user of ecs-control.
	controlUser = "ecs"
)

// bucketFiles are the files that control nodes get from the control bucket.
var bucketFiles = []string{"tls.crt", "tls.key", "docs.crt", "docs.key", "htpasswd", "signalfx.token"}

// imageCache leaves more than half of a machine's disk of 50 GB (ops/gce, diskGB) for everything
// else. An agent whose disk is nearly full takes no tasks, and nobody cleans these machines up.
const imageCache = "20GiB"

// privateNetworks are those that tasks can't reach. Instances have /32 addresses, so the
// agent can't see the cluster's network.
var privateNetworks = []string{"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"}

// nodeSettings are the settings that both daemons of an instance have.
func (j *instanceJoin) nodeSettings(daemon string) map[string]any {
	in := func(name string) string { return filepath.Join(cluster.FilesDir, name) }
	return map[string]any{"name": j.self.Name, "zone": "auto", "advertise": j.self.Address, "join": []string{"gce:" + j.cluster},
		"cert": in(daemon + ".crt"), "key": in(daemon + ".key")}
}

// writeAgent writes the agent's settings and reports whether they have changed.
func (j *instanceJoin) writeAgent() (changed bool, err error) {
	settings := j.nodeSettings("agent")
	settings["gossip_addr"] = ":7947" // a control node on the same machine uses 7946
	settings["egress_deny"] = privateNetworks
	settings["image_cache"] = imageCache
	return j.writeSettings("agent.yaml", settings)
}

// writeControl writes the control node's settings and files, and reports whether the settings
// have changed. The daemon notices changes of the files itself.
func (j *instanceJoin) writeControl(ctx context.Context) (changed bool, err error) {
	settings := j.nodeSettings("control")
	for name, value := range map[string]any{"http_addr": ":" + controlPort, "http_redirect_addr": ":80", "health_addr": ":8080",
		"ca_key": filepath.Join(cluster.FilesDir, "ca.key"), "bootstrap_expect": 0, "gce_project": j.self.Project, "gce_control_account": j.self.Account} {
		settings[name] = value
	}
	// `ecsctl dep create` names the two accounts alike.
	if agents := strings.Replace(j.self.Account, "-control@", "-agent@", 1); agents != j.self.Account {
		settings["gce_agent_account"] = agents
	}
	if j.firstKey != "" {
		settings["first_admin_key"] = j.firstKey
	}
	if j.bucket != "" {
		if err := j.fetchFiles(ctx); err != nil {
			return false, err
		}
		text, err := gce.Object(ctx, j.bucket, commonFile)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
		if err := yaml.Unmarshal(text, &settings); err != nil {
			return false, fmt.Errorf("read gs://%s/%s: %w", j.bucket, commonFile, err)
		}
	}
	return j.writeSettings("control.yaml", settings)
}

// fetchFiles copies the files of the control bucket that exist.
func (j *instanceJoin) fetchFiles(ctx context.Context) error {
	for _, name := range bucketFiles {
		text, err := gce.Object(ctx, j.bucket, "files/"+name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			_, err = j.write(name, text, 0o600, controlUser)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (j *instanceJoin) writeSettings(name string, settings map[string]any) (changed bool, err error) {
	text, err := yaml.Marshal(settings)
	if err != nil {
		return false, err
	}
	return j.write(name, append([]byte("# `ecsctl dep join` writes this file at each start of the instance, so changes here are lost.\n"+
		"# Settings of the control nodes are in the file that `ecsctl dep create` reads.\n"), text...), 0o644, "")
}

// write replaces a file in the settings' directory, if its content differs. Without an owner
// it belongs to root.
func (j *instanceJoin) write(name string, text []byte, mode fs.FileMode, owner string) (changed bool, err error) {
	path := filepath.Join(j.etc, name)
	if has, err := os.ReadFile(path); err == nil && bytes.Equal(has, text) {
		return false, nil
	}
	uid, gid := os.Geteuid(), os.Getegid()
	if owner != "" {
		u, err := user.Lookup(owner)
		if err != nil {
			return false, fmt.Errorf("write %s for the control node: %w; install the package ecs-control first", path, err)
		}
		uid, err = strconv.Atoi(u.Uid)
		group, groupErr := strconv.Atoi(u.Gid)
		if gid = group; cmp.Or(err, groupErr) != nil {
			return false, fmt.Errorf("write %s: the user %s has no numeric id", path, owner)
		}
	}
	f, err := os.CreateTemp(j.etc, "."+name+"-") // only root can read it until it is complete
	if err != nil {
		return false, err
	}
	_, err = f.Write(text)
	err = errors.Join(err, f.Chown(uid, gid), f.Chmod(mode), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return false, errors.Join(fmt.Errorf("write %s: %w", path, err), os.Remove(f.Name()))
	}
	return true, nil
}
