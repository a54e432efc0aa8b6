package images

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	refs "github.com/distribution/reference"

	"ecs/agent/runtime"
	"ecs/internal/registry"
	"ecs/internal/task"
)

// These values of the setting local_images name all images and no image.
const allowAll, denyAll = "allow", "deny"

// LocalNames holds the names of the local images that the operator offers to tasks. The zero value names no image.
type LocalNames struct{ patterns []localPattern }

// localPattern is one entry of the setting local_images.
type localPattern struct {
	repository *regexp.Regexp // It matches full names, such as docker.io/library/busybox.
	tag        *regexp.Regexp // It is nil for all tags.
}

// ParseLocalNames reads the setting local_images. An entry is a name as `docker images` shows it. A name without a tag
// stands for all tags, and * stands for any characters.
func ParseLocalNames(entries []string) (LocalNames, error) {
	switch {
	case slices.Equal(entries, []string{denyAll}):
		return LocalNames{}, nil
	case slices.Equal(entries, []string{allowAll}):
		entries = []string{"*"}
	}
	var names LocalNames
	for _, entry := range entries {
		if err := checkLocalName(entry); err != nil {
			return LocalNames{}, fmt.Errorf("%q: %w", entry, err)
		}
		names.patterns = append(names.patterns, compileLocalName(entry))
	}
	return names, nil
}

func checkLocalName(entry string) error {
	if entry == allowAll || entry == denyAll {
		return errors.New("this word must be the only entry")
	}
	// A digit is valid in every part of a name, even in a port.
	_, err := refs.ParseNormalizedNamed(strings.ReplaceAll(entry, "*", "0"))
	if err != nil || strings.Contains(entry, "@") || strings.HasPrefix(entry, "sha256:") {
		return errors.New("want a name such as app, app:1 or registry.example.com/team/*, but no digest or image ID")
	}
	return nil
}

func compileLocalName(entry string) localPattern {
	repository, tag := entry, "*"
	if i := strings.LastIndexAny(entry, ":/"); i >= 0 && entry[i] == ':' {
		repository, tag = entry[:i], entry[i+1:]
	}
	pattern := localPattern{repository: compileWildcards(qualify(repository))}
	if tag != "*" {
		pattern.tag = compileWildcards(tag)
	}
	return pattern
}

// qualify adds to a repository what Docker leaves out of the names of Docker Hub. A leading * already covers that.
func qualify(repository string) string {
	if strings.HasPrefix(repository, "*") {
		return repository
	}
	host, path, found := strings.Cut(repository, "/")
	hasHost := found && (strings.ContainsAny(host, ".:") || host == "localhost" || host != strings.ToLower(host))
	if !hasHost {
		path = repository
	} else if strings.TrimPrefix(host, "index.") != registry.DockerHub {
		return repository
	}
	if !strings.Contains(path, "/") && !strings.HasPrefix(path, "*") {
		path = "library/" + path
	}
	return registry.DockerHub + "/" + path
}

func compileWildcards(pattern string) *regexp.Regexp {
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$")
}

// hasTag reports whether an image is named. name is a full name with a tag, such as docker.io/library/busybox:1.
func (n LocalNames) hasTag(name string) bool {
	repository, tag, _ := strings.CutLast(name, ":")
	return slices.ContainsFunc(n.patterns, func(p localPattern) bool {
		return p.repository.MatchString(repository) && (p.tag == nil || p.tag.MatchString(tag))
	})
}

// hasRepository reports whether all images of a repository are named, which includes those without a tag.
func (n LocalNames) hasRepository(repository string) bool {
	return slices.ContainsFunc(n.patterns, func(p localPattern) bool {
		return p.tag == nil && p.repository.MatchString(repository)
	})
}

// namesOf returns the names under which the engine may have a local image for a reference.
func (n LocalNames) namesOf(ref reference) []string {
	// The engine keeps the agent's images under internal tags. A task must not be able to run such an image by naming
	// that tag. The check ignores the prefix "docker.io/", because the engine ignores it too.
	internal := task.IsStoredImage(strings.TrimPrefix(ref.local[0], registry.DockerHub+"/"))
	if ref.digested || internal {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(ref.local), func(name string) bool { return !n.hasTag(name) })
}

// mention adds the remedy for an unnamed local image to the failure to get an image. It does so whether or not the
// engine has such an image, because a caller could otherwise find out which images the operator has.
func (n LocalNames) mention(err error, ref reference, q Request) error {
	failure, known := errors.AsType[*runtime.Failure](err)
	if !known || ref.digested || q.Pull == task.PullAlways || slices.ContainsFunc(ref.local, n.hasTag) {
		return err
	}
	if !slices.Contains([]task.Outcome{task.ImageNotFound, task.ImageDenied, task.ImageUnavailable}, failure.Outcome) {
		return err
	}
	explained := *failure
	explained.Reason += "; an image in a node's own Docker Engine runs only if an operator names it in local_images"
	return &explained
}
