package archive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

const amd, arm = "linux/amd64", "linux/arm64"

type object = map[string]any

// files are the content of an archive. A text that begins with -> is a symbolic link.
type files map[string]string

func (f files) tar() string {
	var all bytes.Buffer
	w := tar.NewWriter(&all)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if target, ok := strings.CutPrefix(f[name], "->"); ok {
			w.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: target})
			continue
		}
		w.WriteHeader(&tar.Header{Name: name, Size: int64(len(f[name]))})
		io.WriteString(w, f[name])
	}
	w.Close()
	return all.String()
}

func hash(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

func text(v any) string {
	encoded, _ := json.Marshal(v)
	return string(encoded)
}

func compress(with compression, plain string) string {
	var out bytes.Buffer
	var w io.WriteCloser
	switch with {
	case withGzip:
		w = gzip.NewWriter(&out)
	case withZstd:
		w, _ = zstd.NewWriter(&out, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(1<<16))
	case withXz:
		w, _ = xz.WriterConfig{DictCap: 1 << 12}.NewWriter(&out)
	default:
		return plain
	}
	io.WriteString(w, plain)
	w.Close()
	return out.String()
}

func config(platform string, layers ...string) string {
	var ids []string
	for _, l := range layers {
		ids = append(ids, "sha256:"+hash(l))
	}
	p := append(strings.Split(platform, "/"), "")
	return text(object{"os": p[0], "architecture": p[1], "variant": p[2], "rootfs": object{"diff_ids": ids}})
}

// saved returns an image as Docker Engine 20.10 saves it.
func saved(layers ...string) files {
	c := config(amd, layers...)
	f, names := files{hash(c) + ".json": c}, []string{}
	for i, l := range layers {
		names = append(names, fmt.Sprint(i, "/layer.tar"))
		if f[names[i]] = l; slices.Index(layers, l) < i {
			f[names[i]] = "->../" + names[slices.Index(layers, l)]
		}
	}
	f["manifest.json"] = text([]object{{"Config": hash(c) + ".json", "RepoTags": []string{"app:1"}, "Layers": names}})
	return f
}

func (f files) blob(kind, content string) object {
	f["blobs/sha256/"+hash(content)] = content
	return object{"mediaType": "application/vnd.oci.image." + kind, "digest": "sha256:" + hash(content), "size": len(content)}
}

// image adds an OCI manifest whose layers are compressed in different ways.
func (f files) image(platform string, layers ...string) object {
	var blobs []object
	for i, l := range layers {
		blobs = append(blobs, f.blob("layer.v1.tar", compress(compression(i%3), l)))
	}
	return f.blob("manifest.v1+json", text(object{"config": f.blob("config.v1+json", config(platform, layers...)), "layers": blobs}))
}

func (f files) index(of ...object) object {
	return f.blob("index.v1+json", text(object{"manifests": of}))
}

// layout returns the tar of an OCI layout with these names.
func (f files) layout(named map[string]object) string {
	var list []object
	for _, name := range slices.Sorted(maps.Keys(named)) {
		named[name]["annotations"] = object{"org.opencontainers.image.ref.name": name}
		list = append(list, named[name])
	}
	f["index.json"] = text(object{"manifests": list})
	return f.tar()
}

// layersOf returns what a push of the archive would send, unpacked.
func layersOf(archive, name string, platforms ...string) (layers []string, err error) {
	a, err := Open(strings.NewReader(archive))
	if compressionAt(strings.NewReader(archive)) != uncompressed {
		a, err = Copy(strings.NewReader(archive), "")
	}
	if err != nil {
		return nil, err
	}
	defer a.Close()
	images, err := a.Images()
	if err != nil {
		return nil, err
	}
	image, err := Choose(images, name, platforms)
	if err != nil {
		return nil, err
	}
	for _, l := range image.Layers {
		plain, err := unpack(l)
		if err != nil {
			return nil, err
		}
		layers = append(layers, plain)
	}
	return layers, nil
}

func unpack(l Layer) (string, error) {
	if l.Omitted() {
		return "omitted", nil
	}
	var sent bytes.Buffer
	if err := l.WriteCompressed(&sent, io.Discard, false); err != nil {
		return "", err
	}
	r, err := gzip.NewReader(&sent)
	if err != nil {
		return "", err
	}
	plain, err := io.ReadAll(r)
	if l.Digest != "sha256:"+hash(string(plain)) {
		err = errors.New("false digest")
	}
	return string(plain), err
}

func TestAnArchiveGivesItsLayersOrAnError(t *testing.T) {
	for seed := range uint64(40) {
		random := rand.New(rand.NewPCG(seed, 0))
		var want []string
		for range 1 + random.IntN(6) {
			want = append(want, strings.Repeat("layer", 1+200*random.IntN(4)))
		}
		archive := saved(want...).tar()
		if f := (files{}); seed%2 == 0 {
			archive = f.layout(map[string]object{"app:1": f.index(f.image(arm, "arm"), f.image(amd, want...))})
		}
		archive = compress([]compression{uncompressed, withGzip, withZstd, withXz}[random.IntN(4)], archive)
		if got, err := layersOf(archive, "", amd); err != nil || !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %d layers and %v, want the %d of the archive", seed, len(got), err, len(want))
		}
		for range 5 {
			at := random.IntN(len(archive))
			for _, broken := range []string{archive[:at], archive[:at] + string([]byte{archive[at] ^ 4}) + archive[at+1:]} {
				if got, err := layersOf(broken, "", amd); err == nil && !slices.Equal(got, want) && !slices.Contains(got, "omitted") {
					t.Fatalf("seed %d: damage at byte %d gives other layers without an error", seed, at)
				}
			}
		}
	}
}

func TestTheRightImageIsChosenOrTheCauseIsNamed(t *testing.T) {
	f, neverPulled := files{}, files{}
	platforms := f.layout(map[string]object{"app:1": f.index(f.image("unknown/unknown", "attestation"), neverPulled.image("linux/s390x", "s390x"),
		f.image(amd+"/v3", "v3"), f.image(amd, "amd"), f.image(arm+"/v8", "arm"))})
	several := f.layout(map[string]object{"docker.io/library/a:latest": f.image(amd, "a"), "localhost/b:1": f.image(amd, "b"), "v2": f.image(amd, "c")})
	nameless := f.layout(map[string]object{"": f.index(f.image(amd, "a"), f.image(amd, "b"))})
	omitting := f.image(amd, "base", "top")
	delete(f, "blobs/sha256/"+hash("base"))
	both, loop := saved("a", "b"), saved("a")
	loop["0/layer.tar"] = "->layer.tar"
	whole := saved(strings.Repeat("a", 2048)).tar()
	zipped := compress(withGzip, whole)
	for _, c := range []struct{ what, archive, name, platforms, want string }{
		{"the nodes' platform", platforms, "", amd, "[amd]"},
		{"the first platform", platforms, "other", arm + " " + amd, "[arm]"},
		{"no agents", platforms, "", "", "exists for linux/amd64 and linux/arm64, and"},
		{"another platform", platforms, "", "linux/s390x", "`--platform linux/s390x`"},
		{"a short name", several, "a", amd, "[a]"},
		{"Podman's name", several, "b:1", amd, "[b]"},
		{"only a tag", several, "c:v2", amd, "[c]"},
		{"no name", several, "", amd, "several images (:v2, a:latest, localhost/b:1)"},
		{"a wrong name", several, "a:2", amd, "several images"},
		{"no names", nameless, "", amd, "no name tells apart"},
		{"an omitted blob", f.layout(map[string]object{"": omitting}), "", amd, "[omitted top]"},
		{"both lists", both.layout(map[string]object{"docker.io/library/app:1": both.image(amd, "a", "b")}), "", "", "[a b]"},
		{"a loop of links", loop.tar(), "", amd, "[omitted]"},
		{"docker export", files{"bin/sh": "x"}.tar(), "", amd, "docker import"},
		{"a layout in a directory", files{"out/oci-layout": "{}"}.tar(), "", amd, "tar -C"},
		{"an empty index", files{}.layout(nil), "", amd, "lists no container image"},
		{"nothing", "", "", amd, "is empty"},
		{"a Dockerfile", "FROM scratch\n", "", amd, "not a tar"},
		{"PowerShell", "\xff\xfe" + whole, "", amd, "UTF-16"},
		{"cut in a layer", whole[:1000], "", amd, "incomplete"},
		{"cut after a layer", whole[:2560], "", amd, "incomplete"},
		{"cut in the checksum", zipped[:len(zipped)-2], "", amd, "incomplete"},
		{"a wrong checksum", zipped[:len(zipped)-8] + "12345678", "", amd, "damaged"},
		{"a changed configuration", strings.Replace(whole, "amd64", "arm64", 1), "", arm, "does not match its digest"},
	} {
		if got := fmt.Sprint(layersOf(c.archive, c.name, strings.Fields(c.platforms)...)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %.200s, want %s", c.what, got, c.want)
		}
	}
}

func TestBzip2IsRead(t *testing.T) {
	const compressed = "\x42\x5a\x68\x39\x31\x41\x59\x26\x53\x59\x7b\x8d\xa3\x7d\x00\x00\x01\x01\x80\x22\x04\x10\x20\x20\x00\x30\xcd\x00\xc1\xa5\x00\xe2\xee\x48\xa7\x0a\x12\x0f\x71\xb4\x6f\xa0" // printf layer | bzip2
	if got, err := unpack(Layer{"sha256:" + hash("layer"), io.NewSectionReader(strings.NewReader(compressed), 0, int64(len(compressed)))}); err != nil {
		t.Errorf("got %q and %v", got, err)
	}
}

func TestTheCopyHasNoName(t *testing.T) {
	dir := t.TempDir()
	a, err := Copy(strings.NewReader(saved("a").tar()), dir)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 || !strings.HasPrefix(a.copy.Name(), dir) {
		t.Errorf("the copy is %s, and a killed process would leave %v (%v)", a.copy.Name(), left, err)
	}
	if _, err := Copy(strings.NewReader("a"), dir+"/missing"); err == nil || !strings.Contains(err.Error(), "TMPDIR") {
		t.Errorf("got %v, want the remedy", err)
	}
}

func TestABrokenConnectionIsNotBlamedOnTheArchive(t *testing.T) {
	_, closed := io.Pipe()
	closed.Close()
	if err := (Layer{content: io.NewSectionReader(strings.NewReader("a"), 0, 1)}).WriteCompressed(closed, io.Discard, false); err != io.ErrClosedPipe {
		t.Errorf("got %v, want the writer's error, after which the client tries again", err)
	}
}

func FuzzArchive(f *testing.F) {
	oci := files{}
	f.Add(saved("a", "b", "a").tar(), "app:1")
	f.Add(oci.layout(map[string]object{"a:1": oci.index(oci.image(amd, "a", "b", "c")), "b": oci.image(arm, "b")}), "a:1")
	f.Fuzz(func(t *testing.T, archive, name string) {
		layers, err := layersOf(archive, name, amd)
		if compressionAt(strings.NewReader(archive)) != uncompressed {
			return
		}
		if copied, other := layersOf(compress(withGzip, archive), name, amd); !slices.Equal(layers, copied) || (err == nil) != (other == nil) {
			t.Errorf("got %q and %v in place, but %q and %v from a copy", layers, err, copied, other)
		}
	})
}

func TestImagesAreFoundAmongBlobs(t *testing.T) {
	store := files{}
	first := store.image(amd, "a", "b")
	neverPulled := files{}.image("linux/s390x", "c")
	index := store.index(first, store.image(arm, "b"), store.image("unknown/unknown", "attestation"), neverPulled)
	open := func(digest string) (*io.SectionReader, error) {
		content, found := store["blobs/sha256/"+strings.TrimPrefix(digest, "sha256:")]
		if !found {
			return nil, nil
		}
		return io.NewSectionReader(strings.NewReader(content), 0, int64(len(content))), nil
	}
	for digest, want := range map[any][]string{
		index["digest"]:       {amd, arm},
		first["digest"]:       {amd},
		neverPulled["digest"]: nil,
		// In the classic store, an image's id is the digest of its configuration.
		"sha256:" + hash(config(amd, "a", "b")): nil,
	} {
		images, err := ImagesOfBlobs(digest.(string), open)
		var got []string
		for _, image := range images {
			if !slices.ContainsFunc(image.Layers, Layer.Omitted) {
				got = append(got, image.Platform)
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v and %v, want %v", digest, got, err, want)
		}
	}
}
