package archive

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"ecs/internal/lazy"
)

const (
	// maxJSON bounds all manifests and configurations together, and with that the work for indexes that repeat each other.
	maxJSON = 32 << 20
	// maxNesting is for indexes in indexes. Real archives have two levels.
	maxNesting = 8
)

// hashInName finds the digest in the names that tools give to manifests and configurations.
var hashInName = lazy.Regexp(`^(?:blobs/sha256/|sha256:)?([0-9a-f]{64})(?:\.json)?$`)

// Image is an image for one platform.
type Image struct {
	Names    []string // as the archive has them; ":TAG" where it has only a tag
	Platform string   // such as "linux/amd64"
	Config   []byte
	Layers   []Layer

	variant string // of the processor
}

// catalog collects the images of an archive or of a store of blobs.
type catalog struct {
	open   func(name string) (*io.SectionReader, error) // returns nil for a missing file
	images []*Image
	read   int64 // bytes of JSON
}

// Images returns the images of the archive, at least one. It leaves out attestations, and the
// platforms that an index names although they were never pulled.
func (a *Archive) Images() ([]*Image, error) {
	c := &catalog{open: func(name string) (*io.SectionReader, error) { return a.file(name), nil }}
	// An archive may have both lists. Only the index has all platforms, but Docker Engine 25.0 wrote wrong layers into it.
	if err := c.addSaved(); err != nil {
		return nil, err
	}
	if err := c.addIndex("index.json", nil, 0); err != nil {
		return nil, err
	}
	if len(c.images) == 0 {
		return nil, a.whyNoImage()
	}
	return c.images, nil
}

// ImagesOfBlobs returns the images of the OCI index or manifest that has the given digest. It omits the same images as
// Archive.Images. The result is empty if that blob is missing, or is neither an index nor a manifest. open returns a
// blob by its digest, or nil if the blob is missing. No layer is read.
func ImagesOfBlobs(digest string, open func(digest string) (*io.SectionReader, error)) ([]*Image, error) {
	hash, err := v1.NewHash(digest)
	if err != nil {
		return nil, err
	}
	c := &catalog{open: func(name string) (*io.SectionReader, error) {
		algorithm, hex, _ := strings.Cut(strings.TrimPrefix(name, "blobs/"), "/")
		return open(algorithm + ":" + hex)
	}}
	root := blob(v1.Descriptor{Digest: hash})
	// The blob may be an index or a manifest. addIndex ignores a manifest, and addManifest ignores an index.
	if err := c.addIndex(root, nil, 1); err != nil {
		return nil, err
	}
	if err := c.addManifest(root, nil); err != nil {
		return nil, err
	}
	return c.images, nil
}

func (a *Archive) whyNoImage() error {
	if a.file("manifest.json") != nil || a.file("index.json") != nil {
		return errors.New("the archive lists no container image, or lacks its configuration: pull or build the image again, and save it with `docker save`")
	}
	cause := errOnlyFiles
	for name := range a.entries {
		switch dir, file := path.Split(name); {
		case file == "oci-layout" && dir != "":
			return fmt.Errorf("the image is in the directory %q of the archive: pack it with `tar -C DIRECTORY -cf FILE .`", dir)
		case file == "layer.tar" || hashInName().MatchString(name): // the lists come last
			cause = errTruncated
		}
	}
	return cause
}

// addSaved adds the images in the list that docker save writes.
func (c *catalog) addSaved() error {
	var saved tarball.Manifest
	if _, err := c.decode("manifest.json", &saved); err != nil {
		return err
	}
	for _, image := range saved {
		if err := c.add(image.RepoTags, image.Config, image.Layers); err != nil {
			return err
		}
	}
	return nil
}

// addIndex adds the images below an OCI index. Their names are in the outermost one.
func (c *catalog) addIndex(file string, names []string, depth int) error {
	if depth > maxNesting {
		return damaged(errors.New("its indexes are nested too deeply"))
	}
	var index v1.IndexManifest
	_, err := c.decode(file, &index)
	if err != nil {
		return err
	}
	for _, d := range index.Manifests {
		if depth == 0 {
			names = namesOf(d)
		}
		switch {
		case d.MediaType.IsIndex():
			err = c.addIndex(blob(d), names, depth+1)
		case d.MediaType.IsImage():
			err = c.addManifest(blob(d), names)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *catalog) addManifest(file string, names []string) error {
	var manifest v1.Manifest
	if _, err := c.decode(file, &manifest); err != nil || !manifest.Config.MediaType.IsConfig() {
		return err
	}
	var layers []string
	for _, layer := range manifest.Layers {
		layers = append(layers, blob(layer))
	}
	return c.add(names, blob(manifest.Config), layers)
}

func (c *catalog) add(names []string, configFile string, layerFiles []string) error {
	var config struct {
		v1.Platform
		RootFS v1.RootFS `json:"rootfs"`
	}
	raw, err := c.decode(configFile, &config)
	if err != nil || config.OS == "" || config.OS == "unknown" {
		return err
	}
	at := slices.IndexFunc(c.images, func(known *Image) bool { return bytes.Equal(known.Config, raw) })
	if at >= 0 {
		c.images[at].addNames(names)
		return nil
	}
	if len(layerFiles) != len(config.RootFS.DiffIDs) {
		return damaged(fmt.Errorf("a manifest has %d layers, but its configuration has %d", len(layerFiles), len(config.RootFS.DiffIDs)))
	}
	image := &Image{Platform: config.OS + "/" + config.Architecture, Config: raw, variant: config.Variant}
	image.addNames(names)
	for i, digest := range config.RootFS.DiffIDs {
		content, err := c.open(layerFiles[i])
		if err != nil {
			return err
		}
		image.Layers = append(image.Layers, Layer{digest.String(), content})
	}
	c.images = append(c.images, image)
	return nil
}

// decode reads a file of JSON and returns its text. If the archive lacks the file, it does nothing.
func (c *catalog) decode(name string, into any) ([]byte, error) {
	file, err := c.open(name)
	if file == nil {
		return nil, err
	}
	if c.read += file.Size(); c.read > maxJSON {
		return nil, fmt.Errorf("the manifests and configurations in the archive have more than %d MiB: save one image alone", maxJSON>>20)
	}
	text, err := io.ReadAll(file)
	if err != nil {
		return nil, err
	}
	if hash := hashInName().FindStringSubmatch(name); hash != nil && hash[1] != fmt.Sprintf("%x", sha256.Sum256(text)) {
		return nil, damaged(fmt.Errorf("%s does not match its digest", name))
	}
	if err := json.Unmarshal(text, into); err != nil {
		return nil, damaged(fmt.Errorf("%s: %w", name, err))
	}
	return text, nil
}

func blob(d v1.Descriptor) string { return path.Join("blobs", d.Digest.Algorithm, d.Digest.Hex) }

func namesOf(d v1.Descriptor) []string {
	switch name := cmp.Or(d.Annotations["io.containerd.image.name"], d.Annotations["org.opencontainers.image.ref.name"]); {
	case name == "":
		return nil
	case strings.ContainsAny(name, "/:"):
		return []string{name}
	default:
		return []string{":" + name}
	}
}
