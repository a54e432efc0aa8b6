//go:build full

package registries_test

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"runtime"

	"ecs/ops/package/rootfs"
)

// fields is a JSON object. The tests do not use typed documents, because those could not be malformed.
type fields = map[string]any

// format has the media types of one of the two formats of images.
type format struct{ index, manifest, config, layer string }

var (
	dockerFormat = format{
		index:    "application/vnd.docker.distribution.manifest.list.v2+json",
		manifest: "application/vnd.docker.distribution.manifest.v2+json",
		config:   "application/vnd.docker.container.image.v1+json",
		layer:    "application/vnd.docker.image.rootfs.diff.tar.gzip",
	}
	ociFormat = format{
		index:    "application/vnd.oci.image.index.v1+json",
		manifest: "application/vnd.oci.image.manifest.v1+json",
		config:   "application/vnd.oci.image.config.v1+json",
		layer:    "application/vnd.oci.image.layer.v1.tar+gzip",
	}
)

// object is a manifest, an index, a configuration or a layer, as a registry has it.
type object struct {
	kind      kind
	mediaType string
	content   []byte
}

// layer is a layer before it is stored.
type layer struct {
	tar, blob  []byte
	descriptor fields // It replaces fields of the layer's entry in the manifest.
}

// image is an image that no engine and no node has seen. A test may change its fields before it calls store.
type image struct {
	format   format
	layers   []*layer
	config   fields
	manifest func(fields)                   // It changes the manifest, unless it is nil.
	index    func(manifest fields) []fields // It returns the entries of an index. If it is nil, there is no index.
	encode   func(any) []byte

	seed    string
	program []byte
	objects map[string]object // by digest
}

// newImage returns an image with two layers. The upper one is large enough to be cut in half.
func newImage(program []byte) *image {
	img := &image{format: dockerFormat, encode: compact, seed: rand.Text(), program: program}
	img.objects = map[string]object{}
	img.config = fields{"os": "linux", "architecture": runtime.GOARCH, "config": fields{}}
	noise := make([]byte, 40<<10)
	rand.Read(noise)
	img.add(pack(rootfs.File("cat", 0o755, program), rootfs.File("lower", 0o644, []byte(img.seed))))
	img.add(pack(rootfs.File("noise", 0o644, noise), rootfs.File("upper", 0o644, []byte(" above"))))
	return img
}

// text returns the contents of the image's files /lower and /upper.
func (img *image) text() string { return img.seed + " above" }

// add puts a layer with that uncompressed content on top.
func (img *image) add(tar []byte) {
	img.layers = append(img.layers, &layer{tar: tar, blob: gzipped(tar)})
}

// addSmall puts several layers with one small file each on top.
func (img *image) addSmall(count int) {
	for i := range count {
		img.add(pack(rootfs.File(fmt.Sprint("small", i), 0o644, []byte(img.seed))))
	}
}

// store fills img.objects, and returns the descriptor of the index or, without one, of the manifest.
func (img *image) store() fields {
	var diffIDs []string
	var entries []fields
	for _, l := range img.layers {
		diffIDs = append(diffIDs, digestOf(l.tar))
		entries = append(entries, with(img.put(layerKind, img.format.layer, l.blob), l.descriptor))
	}
	img.config["rootfs"] = fields{"type": "layers", "diff_ids": diffIDs}
	config := img.put(configKind, img.format.config, img.encode(img.config))
	manifest := fields{"schemaVersion": 2, "mediaType": img.format.manifest, "config": config, "layers": entries}
	if img.manifest != nil {
		img.manifest(manifest)
	}
	top := img.put(manifestKind, img.format.manifest, img.encode(manifest))
	if img.index == nil {
		return top
	}
	return img.putIndex(img.index(top)...)
}

// put stores an object and returns its descriptor.
func (img *image) put(kind kind, mediaType string, content []byte) fields {
	img.objects[digestOf(content)] = object{kind, mediaType, content}
	return fields{"mediaType": mediaType, "digest": digestOf(content), "size": len(content)}
}

// putIndex stores an index and returns its descriptor.
func (img *image) putIndex(entries ...fields) fields {
	index := fields{"schemaVersion": 2, "mediaType": img.format.index, "manifests": entries}
	return img.put(manifestKind, img.format.index, img.encode(index))
}

// decoy stores another image, which prints another text, and returns its entry for an index.
func (img *image) decoy(os, architecture, variant string) fields {
	other := newImage(img.program)
	other.format = img.format
	other.objects = img.objects
	other.config = with(other.config, platform(os, architecture, variant))
	return with(other.store(), fields{"platform": platform(os, architecture, variant)})
}

func platform(os, architecture, variant string) fields {
	p := fields{"os": os, "architecture": architecture}
	if variant != "" {
		p["variant"] = variant
	}
	return p
}

// native adds this machine's platform to an entry of an index.
func native(entry fields) fields {
	return with(entry, fields{"platform": platform("linux", runtime.GOARCH, "")})
}

// with returns a copy of base in which the changes replace its fields.
func with(base, changes fields) fields {
	merged := maps.Clone(base)
	maps.Copy(merged, changes)
	return merged
}

func digestOf(content []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(content)) }

// The functions below work in memory on the tests' own values, so they cannot fail.

func compact(document any) []byte {
	text, _ := json.Marshal(document)
	return text
}

func pack(entries ...rootfs.Entry) []byte {
	tar, _ := rootfs.Pack(entries)
	return tar
}

func gzipped(plain []byte) []byte {
	var packed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&packed, gzip.BestSpeed)
	w.Write(plain)
	w.Close()
	return packed.Bytes()
}
