//go:build full

package registries_test

import (
	"bytes"
	"encoding/json"
	"runtime"
	"slices"
	"strings"

	"github.com/klauspost/compress/zstd"

	"ecs/ops/package/rootfs"
)

// otherSpelling is what `uname -m` calls this machine's architecture.
var otherSpelling = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]

// smallerArchitecture is the 32-bit architecture whose programs this machine can run.
var smallerArchitecture = map[string]string{"amd64": "386", "arm64": "arm"}[runtime.GOARCH]

// lowestVariant is the variant of this machine's architecture that all its processors support.
var lowestVariant = map[string]string{"amd64": "v1", "arm64": "v8"}[runtime.GOARCH]

// upper changes the image's upper layer.
func upper(edit func(*layer)) func(*image) { return func(img *image) { edit(img.layers[1]) } }

// configured replaces fields of the image's configuration.
func configured(changes fields) func(*image) {
	return func(img *image) { img.config = with(img.config, changes) }
}

// inOCI gives the image the format of OCI before it applies a change.
func inOCI(edit func(*image)) func(*image) {
	return func(img *image) {
		img.format = ociFormat
		edit(img)
	}
}

// manifested changes the image's manifest.
func manifested(edit func(fields)) func(*image) { return func(img *image) { img.manifest = edit } }

func oddImages() []behaviour {
	const tarType, tarEnd = "application/vnd.oci.image.layer.v1.tar", 1024
	sized := func(size int) func(*image) { return upper(func(l *layer) { l.descriptor = fields{"size": size} }) }
	retarred := func(edit func([]byte) []byte) func(*image) {
		return upper(func(l *layer) {
			l.tar = edit(l.tar)
			l.blob = gzipped(l.tar)
		})
	}
	return []behaviour{
		{name: "a gzip layer is followed by zeros", only: neither, unusable: true,
			image: upper(func(l *layer) { l.blob = append(l.blob, make([]byte, 512)...) })},
		{name: "a gzip layer has two members",
			image: upper(func(l *layer) { l.blob = slices.Concat(gzipped(l.tar[:700]), gzipped(l.tar[700:])) })},
		{name: "a tar is followed by zeros",
			image: retarred(func(tar []byte) []byte { return append(tar, make([]byte, 100<<10)...) })},
		{name: "a tar is followed by text", image: retarred(func(tar []byte) []byte { return append(tar, "end"...) })},
		{name: "a tar has no end marker", image: retarred(func(tar []byte) []byte { return tar[:len(tar)-tarEnd] })},
		{name: "a tar's last file has no padding",
			image: retarred(func(tar []byte) []byte { return bytes.TrimRight(tar, "\x00") })},
		{name: "an uncompressed layer", image: inOCI(upper(func(l *layer) {
			l.blob, l.descriptor = l.tar, fields{"mediaType": tarType}
		}))},
		{name: "an uncompressed layer is called gzip", image: upper(func(l *layer) { l.blob = l.tar })},
		{name: "a gzip layer is called uncompressed", only: classic,
			image: inOCI(upper(func(l *layer) { l.descriptor = fields{"mediaType": tarType} }))},
		{name: "a zstd layer", only: containerd, unusable: true, image: inOCI(upper(func(l *layer) {
			encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1)) // The options are valid.
			l.blob, l.descriptor = encoder.EncodeAll(l.tar, nil), fields{"mediaType": tarType + "+zstd"}
		}))},
		{name: "an OCI layer in a Docker manifest",
			image: upper(func(l *layer) { l.descriptor = fields{"mediaType": ociFormat.layer} })},
		{name: "a Docker layer in an OCI manifest",
			image: inOCI(upper(func(l *layer) { l.descriptor = fields{"mediaType": dockerFormat.layer} }))},
		{name: "a tar has a file twice", only: containerd, unusable: true, image: func(img *image) {
			img.add(pack(rootfs.File("lower", 0o644, []byte("old")), rootfs.File("lower", 0o644, []byte(img.seed))))
		}},
		{name: "a tar has absolute and dotted names", image: func(img *image) {
			img.add(pack(rootfs.Dir(".", 0o755), rootfs.File("/a/b", 0o644, nil), rootfs.File("./a//c", 0o644, nil)))
		}},
		{name: "a layer has no media type", only: classic,
			image: upper(func(l *layer) { l.descriptor = fields{"mediaType": ""} })},
		{name: "a foreign layer is in the registry", image: upper(func(l *layer) {
			l.descriptor = fields{"mediaType": "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip"}
		})},
		{name: "a layer's size is 0", only: classic, image: sized(0)},
		{name: "a layer's size is too small", only: classic, image: sized(100)},
		{name: "a layer's size is too large", only: classic, image: sized(1 << 20)},
		{name: "an empty tar as a layer", image: func(img *image) { img.add(make([]byte, tarEnd)) }},
		{name: "a gzip of nothing as a layer", image: func(img *image) { img.add(nil) }},
		{name: "a layer of no bytes", only: classic,
			image: func(img *image) { img.layers = append(img.layers, &layer{}) }},
		{name: "the same layer twice in a row", image: func(img *image) { img.add(img.layers[1].tar) }},
		{name: "the lowest layer again on top", image: func(img *image) { img.add(img.layers[0].tar) }},
		{name: "the same tar in two blobs", image: func(img *image) {
			img.layers = append(img.layers, &layer{tar: img.layers[1].tar, blob: img.layers[1].tar})
		}},
		{name: "the configuration's size is wrong", only: classic,
			image: manifested(func(m fields) { m["config"].(fields)["size"] = 7 })},
		{name: "the configuration has the type of any bytes", only: classic,
			image: manifested(func(m fields) { m["config"].(fields)["mediaType"] = "application/octet-stream" })},
		{name: "an OCI manifest has no mediaType", image: inOCI(manifested(func(m fields) { delete(m, "mediaType") }))},
		{name: "a manifest has unknown fields and 1 MiB",
			image: manifested(func(m fields) { m["notes"] = strings.Repeat("x", 1<<20) })},
		{name: "the documents are indented", image: func(img *image) {
			img.encode = func(document any) []byte {
				text, _ := json.MarshalIndent(document, "", "\t")
				return slices.Concat([]byte("\n "), text, []byte("\r\n"))
			}
		}},
		{name: "the architecture is spelled as by uname", image: configured(fields{"architecture": otherSpelling})},
		{name: "the architecture has 32 bits", image: configured(fields{"architecture": smallerArchitecture})},
		{name: "the architecture is empty", image: configured(fields{"architecture": ""})},
		{name: "the architecture has a variant", image: configured(fields{"variant": lowestVariant})},
		{name: "the operating system is empty", image: configured(fields{"os": ""})},
		{name: "the settings are null", image: configured(fields{"config": nil})},
		{name: "each setting is null",
			image: configured(fields{"config": fields{"Env": nil, "Cmd": nil, "Volumes": nil, "Labels": nil}})},
		{name: "the command is a string", only: classic, unusable: true,
			image: configured(fields{"config": fields{"Cmd": "/cat"}})},
		{name: "the history is shorter than the layers",
			image: configured(fields{"history": []fields{{"created_by": "a"}}})},
		{name: "the history is longer than the layers", only: containerd, unusable: true,
			image: configured(fields{"history": slices.Repeat([]fields{{"created_by": "a"}}, 3)})},
	}
}

// indexed gives the image an ordinary index.
func indexed(img *image) {
	img.index = func(own fields) []fields { return []fields{img.decoy("linux", "s390x", ""), native(own)} }
}

// listed gives the image an index in the format of OCI.
func listed(entries func(img *image, own fields) []fields) func(*image) {
	return inOCI(func(img *image) {
		img.index = func(own fields) []fields { return entries(img, own) }
	})
}

// listedAs gives the image an index in which it has that platform.
func listedAs(architecture, variant string) func(*image) {
	return listed(func(img *image, own fields) []fields {
		own = with(own, fields{"platform": platform("linux", architecture, variant)})
		return []fields{img.decoy("linux", "s390x", ""), own}
	})
}

func oddIndexes() []behaviour {
	return []behaviour{
		{name: "an ordinary index", image: indexed},
		{name: "an index spells the architecture as uname does", image: listedAs(otherSpelling, "")},
		{name: "an index has the architecture in capitals", image: listedAs(strings.ToUpper(runtime.GOARCH), "")},
		{name: "an index names the lowest variant", image: listedAs(runtime.GOARCH, lowestVariant)},
		{name: "an index has only 32 bits", only: containerd, image: listedAs(smallerArchitecture, "")},
		{name: "an index has 32 bits first", image: listed(func(img *image, own fields) []fields {
			return []fields{img.decoy("linux", smallerArchitecture, ""), native(own)}
		})},
		{name: "an index has an unknown variant first", image: listed(func(img *image, own fields) []fields {
			return []fields{img.decoy("linux", runtime.GOARCH, "v99"), native(own)}
		})},
		{name: "an index has Windows first", image: listed(func(img *image, own fields) []fields {
			return []fields{img.decoy("windows", runtime.GOARCH, ""), native(own)}
		})},
		{name: "an index has an attestation first", image: listed(func(img *image, own fields) []fields {
			notes := fields{
				"vnd.docker.reference.type":   "attestation-manifest",
				"vnd.docker.reference.digest": own["digest"],
			}
			return []fields{with(img.decoy("unknown", "unknown", ""), fields{"annotations": notes}), native(own)}
		})},
		{name: "an index has an entry without a platform first", image: listed(func(img *image, own fields) []fields {
			return []fields{with(img.decoy("linux", "s390x", ""), fields{"platform": nil}), native(own)}
		})},
		{name: "an index has the platform twice", image: listed(func(img *image, own fields) []fields {
			return []fields{native(own), img.decoy("linux", runtime.GOARCH, "")}
		})},
		{name: "an index names no platform", only: containerd,
			image: listed(func(_ *image, own fields) []fields { return []fields{own} })},
		{name: "an index lists a missing manifest", image: listed(func(img *image, own fields) []fields {
			return []fields{with(img.decoy("linux", "s390x", ""), fields{"digest": digestOf([]byte("absent"))}), native(own)}
		})},
		{name: "an index has a wrong size", only: classic, image: listed(func(_ *image, own fields) []fields {
			return []fields{with(native(own), fields{"size": 7})}
		})},
		{name: "an index has a wrong media type", image: listed(func(_ *image, own fields) []fields {
			return []fields{with(native(own), fields{"mediaType": dockerFormat.manifest})}
		})},
		{name: "an index is in an index", only: containerd, image: listed(func(img *image, own fields) []fields {
			return []fields{native(img.putIndex(native(own)))}
		})},
		{name: "an index without a platform is in an index", only: containerd,
			image: listed(func(img *image, own fields) []fields {
				return []fields{img.putIndex(img.decoy("linux", "s390x", ""), native(own))}
			})},
	}
}
