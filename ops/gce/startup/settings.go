package startup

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
	"time"

	"go.yaml.in/yaml/v3"

	"ecs/internal/atomicfile"
	"ecs/internal/gce"
	"ecs/internal/task"
	"ecs/ops/enroll"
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
var bucketFiles = []string{"tls.crt", "tls.key", "docs.crt", "docs.key", "port.crt", "port.key", "htpasswd", "signalfx.token"}

// imageCachePercent limits the unused images to less than half of an instance's disk, so that tasks which write fast need not
// wait for their removal.
const imageCachePercent = 40

// nodeSettings are the settings that both daemons of an instance have.
func (in *instance) nodeSettings(daemon string) map[string]any {
	return map[string]any{"name": in.self.Name, "zone": "auto", "advertise": in.self.Address, "join": []string{"gce:" + in.cluster},
		"cert": filepath.Join(enroll.ConfigDir, daemon+".crt"), "key": filepath.Join(enroll.ConfigDir, daemon+".key")}
}

// writeAgent writes the agent's settings and reports whether they have changed.
func (in *instance) writeAgent() (changed bool, err error) {
	settings := in.nodeSettings("agent")
	settings["gossip_addr"] = ":7947" // a control node on the same machine uses 7946
	if in.allowed != "" {
		settings["egress_allow"] = strings.Split(in.allowed, ",")
	}
	if in.denied != "" {
		settings["egress_deny"] = strings.Split(in.denied, ",")
	}
	diskGB := gce.DefaultDiskGB
	if in.diskGB != "" {
		if diskGB, err = strconv.Atoi(in.diskGB); err != nil || diskGB < 1 {
			return false, fmt.Errorf("the metadata %s is %q: want the size of the disk in GB, such as 200", gce.AttributeDiskGB, in.diskGB)
		}
	}
	settings["image_cache"] = fmt.Sprintf("%dGiB", max(1, diskGB*imageCachePercent/100))
	if in.runtime != "" {
		settings["runtime"] = in.runtime
	}
	if in.reads != "" {
		settings["artifact_registry"] = strings.Split(in.reads, ",")
	}
	if in.images != "" {
		settings["local_images"] = strings.Split(in.images, ",")
	}
	if in.pool != "" {
		settings["pool"] = in.pool
	}
	if in.team != "" {
		settings["team"] = in.team
	}
	var datasets []string
	for _, disk := range in.disks {
		datasets = append(datasets, in.host.Setting(disk))
	}
	if len(datasets) > 0 {
		settings["datasets"] = datasets
	}
	labels := strings.FieldsFunc(in.labels, func(r rune) bool { return r == ',' })
	if file, err := os.Stat(in.installed); err == nil { // a machine that its owner has set up lacks the file
		labels = append(labels, task.LabelCreated+"="+file.ModTime().UTC().Format(time.DateOnly))
	}
	if len(labels) > 0 {
		settings["labels"] = labels
	}
	return in.writeSettings("agent.yaml", settings)
}

// writeControl writes the control node's settings and files, and reports whether the settings
// have changed. The daemon notices changes of the files itself.
func (in *instance) writeControl(ctx context.Context) (changed bool, err error) {
	settings := in.nodeSettings("control")
	for name, value := range map[string]any{"http_addr": ":" + controlPort, "http_redirect_addr": ":80", "health_addr": ":8080",
		"ca_key": filepath.Join(enroll.ConfigDir, "ca.key"), "bootstrap_expect": 0, "gce_project": in.self.Project, "gce_control_account": in.self.Account} {
		settings[name] = value
	}
	// `ecsctl dep create` gives the two accounts names that differ only in the role.
	if agents := strings.Replace(in.self.Account, "-control@", "-agent@", 1); agents != in.self.Account {
		settings["gce_agent_account"] = agents
	}
	if in.firstKey != "" {
		settings["first_admin_key"] = in.firstKey
	}
	if in.results != "" {
		settings["object_store"] = "gs://" + in.results
	}
	if in.bucket != "" {
		if err := in.fetchFiles(ctx); err != nil {
			return false, err
		}
		text, err := gce.Object(ctx, in.bucket, commonFile)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
		if err := yaml.Unmarshal(text, &settings); err != nil {
			return false, fmt.Errorf("read gs://%s/%s: %w", in.bucket, commonFile, err)
		}
	}
	return in.writeSettings("control.yaml", settings)
}

// fetchFiles copies those of bucketFiles that exist in the control bucket.
func (in *instance) fetchFiles(ctx context.Context) error {
	for _, name := range bucketFiles {
		text, err := gce.Object(ctx, in.bucket, "files/"+name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil {
			_, err = in.write(name, text, 0o600, controlUser)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (in *instance) writeSettings(name string, settings map[string]any) (changed bool, err error) {
	text, err := yaml.Marshal(settings)
	if err != nil {
		return false, err
	}
	return in.write(name, append([]byte("# `ecsctl dep join` writes this file at each start of the instance, so changes here are lost.\n"+
		"# Settings of the control nodes are in the file that `ecsctl dep create` reads.\n"), text...), 0o644, "")
}

// write replaces a file in the settings' directory, if its content differs. The file
// belongs to owner, or to root if owner is empty.
func (in *instance) write(name string, text []byte, mode fs.FileMode, owner string) (changed bool, err error) {
	path := filepath.Join(in.etc, name)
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
	f, err := atomicfile.Create(path, mode)
	if err != nil {
		return false, err
	}
	defer f.Discard()
	_, err = f.Write(text)
	if err = errors.Join(err, f.Chown(uid, gid)); err == nil {
		err = f.CommitSync()
	}
	if err != nil {
		return false, fmt.Errorf("write %s: %w", path, err)
	}
	return true, nil
}
