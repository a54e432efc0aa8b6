package images

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"ecs/control/codec"
	"ecs/internal/task"
	"ecs/proto/api"
)

// config is the part of an OCI image configuration that reaches the agents. It is always re-encoded, so that a container engine sees exactly
// the layers that this node has validated, even if the original JSON had, for example, a duplicate key.
type config struct {
	OS           string    `json:"os"`
	Architecture string    `json:"architecture"`
	Config       runConfig `json:"config"`
	RootFS       struct {
		Type    string   `json:"type"`
		DiffIDs []string `json:"diff_ids"`
	} `json:"rootfs"`
}

// runConfig has the settings of an image that have an effect on a task.
type runConfig struct {
	User       string              `json:",omitempty"`
	Env        []string            `json:",omitempty"`
	Entrypoint []string            `json:",omitempty"`
	Cmd        []string            `json:",omitempty"`
	Volumes    map[string]struct{} `json:",omitempty"`
	WorkingDir string              `json:",omitempty"`
	StopSignal string              `json:",omitempty"`
}

func (c *config) platform() string { return c.OS + "/" + c.Architecture }

// parseConfig parses and checks a configuration. Its errors are *task.Error.
func parseConfig(text []byte) (*config, error) {
	c := new(config)
	if err := json.Unmarshal(text, c); err != nil {
		return nil, invalid("the image's configuration is damaged (%.200s): save or build the image again", err)
	}
	switch layers := c.RootFS.DiffIDs; {
	case len(layers) == 0:
		return nil, invalid("the image's configuration names no layers in rootfs.diff_ids, so the image has no program to run")
	case strings.Contains(c.OS+c.Architecture, "/"):
		return nil, invalid("the image's configuration is damaged: os and architecture must be words such as linux and amd64")
	case len(layers) > api.MaxImageLayers:
		return nil, tooManyLayers(len(layers))
	case slices.ContainsFunc(layers, func(digest string) bool { return !codec.IsDigest(digest) }):
		return nil, invalid("the image's configuration is damaged: each of rootfs.diff_ids %s", codec.DigestForm)
	case len(c.encode()) > api.MaxImageConfig:
		return nil, invalid("the image's configuration has more than %s, which is the limit", api.Size(api.MaxImageConfig))
	}
	return c, nil
}

func (c config) encode() []byte {
	c.RootFS.Type = "layers"
	text, _ := json.Marshal(c) // its types can always be encoded
	return text
}

// adopt takes over the user, the working directory and the variables of a task, as `docker commit` does. Secret
// variables are not in s.Env, and the image keeps its own values for them.
func (c *runConfig) adopt(s *task.Spec) {
	c.User, c.WorkingDir = cmp.Or(s.User, c.User), cmp.Or(s.Workdir, c.WorkingDir)
	replaced := make(map[string]bool)
	for _, variable := range s.Env {
		name, _, _ := strings.Cut(variable, "=")
		replaced[name] = true
	}
	c.Env = append(slices.DeleteFunc(c.Env, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return replaced[name]
	}), s.Env...)
}

func tooManyLayers(n int) error {
	return invalid("the image has %d layers, and at most %d are possible: combine steps of its Dockerfile", n, api.MaxImageLayers)
}

func invalid(format string, args ...any) error {
	return &task.Error{Code: task.CodeInvalidImage, Message: fmt.Sprintf(format, args...)}
}

func digestOf(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }
