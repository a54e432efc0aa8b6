package images

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/types"

	"ecs/internal/tarfile"
	ecsv1 "ecs/proto/ecs/v1"
)

// descriptor refers to a file of an OCI image layout.
type descriptor struct {
	MediaType   types.MediaType   `json:"mediaType"`
	Digest      string            `json:"digest"`
	Size        int64             `json:"size"`
	Annotations map[string]string `json:"annotations,omitempty"`
}

func (d descriptor) path() string { return "blobs/" + strings.Replace(d.Digest, ":", "/", 1) }

// reuse says which layers of a stored image the engine has.
type reuse struct {
	layers   int      // so many of the lowest
	borrowed []string // see loadedImage
}

// isPlain reports whether the engine gets a layer without its compression. Engines recognize that by the content.
func isPlain(l *ecsv1.ImageManifest_Layer) bool { return l.GetDigest() == l.GetDiffId() }

func sizeInArchive(l *ecsv1.ImageManifest_Layer) int64 {
	if isPlain(l) {
		return l.GetTarBytes()
	}
	return l.GetBytes()
}

// writeArchive writes an image as an archive that an engine can load. It leaves out the layers that the engine
// has, and gets the others from fetch.
//
// The archive has two indexes, because each image store accepts missing layers in only one format. The classic store
// reads manifest.json, and the containerd store reads index.json. They come last, so that a part of an archive is no image.
func writeArchive(to io.Writer, tag string, m *ecsv1.ImageManifest, has reuse, fetch func(to io.Writer, l *ecsv1.ImageManifest_Layer) error) error {
	w := archiveWriter{out: tar.NewWriter(to)}
	var layers []descriptor
	var paths []string
	written := make(map[string]bool)
	text := m.GetConfig()
	var placeholder descriptor
	if len(has.borrowed) > 0 {
		// The containerd store wants a file for each layer, but neither store opens it if it has unpacked that layer.
		var c imageConfig
		w.err = json.Unmarshal(text, &c)
		copy(c.RootFS.DiffIDs, has.borrowed)
		text, placeholder = encode(c), w.blob(types.OCIUncompressedLayer, make([]byte, 2*tarfile.Block))
	}
	for i, l := range m.GetLayers() {
		d := descriptor{MediaType: types.OCILayer, Digest: l.GetDigest(), Size: sizeInArchive(l)}
		if i < len(has.borrowed) {
			d = placeholder
		}
		layers, paths = append(layers, d), append(paths, d.path())
		if i >= has.layers && !written[d.Digest] && w.begin(d.path(), d.Size) {
			written[d.Digest], w.err = true, fetch(w.out, l)
		}
	}
	type object = map[string]any
	config := w.blob(types.OCIConfigJSON, text)
	manifest := w.blob(types.OCIManifestSchema1, encode(object{"schemaVersion": 2, "mediaType": types.OCIManifestSchema1, "config": config, "layers": layers}))
	manifest.Annotations = map[string]string{"io.containerd.image.name": tag}
	w.file("oci-layout", encode(object{"imageLayoutVersion": "1.0.0"}))
	w.file("index.json", encode(object{"schemaVersion": 2, "manifests": []descriptor{manifest}}))
	w.file("manifest.json", encode([]object{{"Config": config.path(), "RepoTags": []string{tag}, "Layers": paths}}))
	if w.err != nil {
		return w.err
	}
	return w.out.Close()
}

// archiveWriter writes files to a tar. It does nothing after its first error.
type archiveWriter struct {
	out *tar.Writer
	err error
}

func (w *archiveWriter) begin(name string, size int64) (ok bool) {
	if w.err == nil {
		w.err = w.out.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: size, Mode: 0o600})
	}
	return w.err == nil
}

func (w *archiveWriter) file(name string, content []byte) {
	if w.begin(name, int64(len(content))) {
		_, w.err = w.out.Write(content)
	}
}

func (w *archiveWriter) blob(kind types.MediaType, content []byte) descriptor {
	d := descriptor{MediaType: kind, Digest: fmt.Sprintf("sha256:%x", sha256.Sum256(content)), Size: int64(len(content))}
	w.file(d.path(), content)
	return d
}

func encode(document any) []byte {
	text, _ := json.Marshal(document) // it has only strings and numbers
	return text
}
