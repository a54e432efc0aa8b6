// Package localimage reads the agent's setting local_images, which names the images in a node's Docker Engine that
// tasks may run without a registry.
package localimage

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	refs "github.com/distribution/reference"

	"ecs/internal/registry"
)

// These values of the setting local_images name all images and no image.
const allowAll, denyAll = "allow", "deny"

// Names holds the names of the local images that the operator offers to tasks. The zero value names no image.
type Names struct{ patterns []pattern }

// pattern is one entry of the setting local_images.
type pattern struct {
	repository *regexp.Regexp // It matches full names, such as docker.io/library/busybox.
	tag        *regexp.Regexp // It is nil for all tags.
}

// Parse reads the setting local_images. An entry is a name as `docker images` shows it. A name without a tag
// stands for all tags, and * stands for any characters.
func Parse(entries []string) (Names, error) {
	switch {
	case slices.Equal(entries, []string{denyAll}):
		return Names{}, nil
	case slices.Equal(entries, []string{allowAll}):
		entries = []string{"*"}
	}
	var names Names
	for _, entry := range entries {
		if err := check(entry); err != nil {
			return Names{}, fmt.Errorf("%q: %w", entry, err)
		}
		names.patterns = append(names.patterns, compile(entry))
	}
	return names, nil
}

func check(entry string) error {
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

func compile(entry string) pattern {
	repository, tag := entry, "*"
	if i := strings.LastIndexAny(entry, ":/"); i >= 0 && entry[i] == ':' {
		repository, tag = entry[:i], entry[i+1:]
	}
	compiled := pattern{repository: compileWildcards(qualify(repository))}
	if tag != "*" {
		compiled.tag = compileWildcards(tag)
	}
	return compiled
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

func compileWildcards(text string) *regexp.Regexp {
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, ".*") + "$")
}

// HasTag reports whether an image is named. name is a full name with a tag, such as docker.io/library/busybox:1.
func (n Names) HasTag(name string) bool {
	repository, tag, _ := strings.CutLast(name, ":")
	return slices.ContainsFunc(n.patterns, func(p pattern) bool {
		return p.repository.MatchString(repository) && (p.tag == nil || p.tag.MatchString(tag))
	})
}

// HasRepository reports whether all images of a repository are named, which includes those without a tag.
func (n Names) HasRepository(repository string) bool {
	return slices.ContainsFunc(n.patterns, func(p pattern) bool {
		return p.tag == nil && p.repository.MatchString(repository)
	})
}
