package container

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"ecs/internal/atomicfile"
	"ecs/internal/task"
)

// identityDirName is the name of the directory in initwire.Dir that holds a task's identity tokens.
const identityDirName = "identity"

// SetIdentity implements runtime.IdentityHolder.
func (c *container) SetIdentity(files task.IdentityFiles) error { return c.dir.writeIdentity(files) }

// writeIdentity replaces the files with a task's identity tokens, and removes any others from their directory. A
// program that reads a file gets either its old or its new content.
//
// The files go into the directory that is mounted read-only at /.ecs in the container, so they never become part of a
// saved image. Every user of the container may read them. On the host, only the agent's user can reach them.
func (h Dir) writeIdentity(files task.IdentityFiles) error {
	dir := filepath.Join(h.Path, identityDirName)
	if err := os.Mkdir(dir, 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("make the directory for identity tokens: %w", err)
	}
	present, err := os.ReadDir(dir)
	err = errors.Join(err, os.Chmod(dir, 0o755)) // Mkdir obeys the umask.
	for _, entry := range present {
		if _, wanted := files[entry.Name()]; !wanted {
			err = errors.Join(err, os.Remove(filepath.Join(dir, entry.Name())))
		}
	}
	for name, content := range files {
		if !filepath.IsLocal(name) {
			return fmt.Errorf("the name %q of an identity token leads out of its directory", name)
		}
		err = errors.Join(err, atomicfile.Write(filepath.Join(dir, name), []byte(content), 0o644))
	}
	if err != nil {
		return fmt.Errorf("give the container its identity tokens: %w", err)
	}
	return nil
}

// withGoogleProject returns env with a default for the project in which Google's libraries work, if the task has the
// identity google. Without a project, the libraries ask a service that the task may neither reach nor use. The default
// is added here and not by the leader, so that it does not replace a project that the image names.
func withGoogleProject(env []string, s *task.Spec) []string {
	const variable, olderVariable = "GOOGLE_CLOUD_PROJECT", "GCLOUD_PROJECT"
	if task.SetsVariable(env, variable) || task.SetsVariable(env, olderVariable) {
		return env
	}
	for _, id := range s.Identities {
		if _, project, err := task.ParseGoogleProvider(id.Audience); err == nil && id.IsCloud(task.IdentityGoogle) {
			return append(env, variable+"="+project)
		}
	}
	return env
}
