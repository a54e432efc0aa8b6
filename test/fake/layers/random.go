package layers

import (
	"archive/tar"
	"bytes"
	"maps"
	"math/rand/v2"
	"strings"
	"time"
)

// netRaw is the value of security.capability for cap_net_raw=p.
const netRaw = "\x00\x00\x00\x02\x00\x20\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

// Entries returns a tar whose regular files consist of the letter x.
func Entries(headers ...tar.Header) []byte {
	var plain bytes.Buffer
	w := tar.NewWriter(&plain)
	for _, h := range headers {
		if err := w.WriteHeader(&h); err != nil {
			panic(err)
		}
		_, _ = w.Write(bytes.Repeat([]byte("x"), int(h.Size)))
	}
	_ = w.Close()
	return plain.Bytes()
}

// RandomStack returns the tars of an image, the lowest first. They use few names, so that they often replace and delete each
// other's files, directories and links.
func RandomStack(seed uint64, count int) (tars [][]byte) {
	s := &stack{random: rand.New(rand.NewPCG(seed, 0)), visible: map[string]byte{}}
	for i := range count {
		s.layer, s.file, s.sloppy = nil, nil, i < 10
		s.add(s.header("etc", tar.TypeDir))
		for _, top := range []string{"", "etc/"} {
			s.fill(top, 3)
		}
		tars = append(tars, Entries(s.layer...))
	}
	return tars
}

type stack struct {
	random  *rand.Rand
	visible map[string]byte // the types of the files that a container would see
	layer   []tar.Header
	sloppy  bool        // the layer may leave out parents, which those of commits never do
	file    *tar.Header // the layer's last regular file
}

func (s *stack) header(name string, kind byte) tar.Header {
	ids := []int{0, 0, 1000, 65534, 3_000_000}
	return tar.Header{Format: tar.FormatPAX, Name: name, Typeflag: kind, Mode: s.random.Int64N(0o10000), ModTime: time.Unix(s.random.Int64N(9e8), s.random.Int64N(1e9)),
		Uid: ids[s.random.IntN(len(ids))], Gid: ids[s.random.IntN(len(ids))]}
}

func (s *stack) add(h tar.Header) {
	if h.Typeflag != tar.TypeDir {
		s.empty(h.Name)
	}
	s.layer, s.visible[h.Name] = append(s.layer, h), h.Typeflag
}

func (s *stack) empty(dir string) {
	maps.DeleteFunc(s.visible, func(name string, _ byte) bool { return strings.HasPrefix(name, dir+"/") })
}

func (s *stack) fill(dir string, depth int) {
	for _, base := range []string{"a", "b", "ü c", strings.Repeat("d", 120)} {
		h := s.header(dir+base, tar.TypeReg)
		switch choice := s.random.IntN(14); {
		case choice < 6 && depth > 0:
			h.Typeflag = tar.TypeDir
			if choice > 3 && s.sloppy && s.visible[h.Name] == tar.TypeDir { // some builders list no parents
				s.add(s.header(h.Name+"/implied", tar.TypeReg))
			} else if s.add(h); choice == 0 {
				s.empty(h.Name)
				s.layer = append(s.layer, tar.Header{Name: h.Name + "/.wh..wh..opq"})
			}
			s.fill(h.Name+"/", depth-1)
		case choice == 6 || choice == 7:
			if h.Size = s.random.Int64N(9000); choice == 7 {
				h.PAXRecords = map[string]string{"SCHILY.xattr.security.capability": netRaw, "SCHILY.xattr.user.note": "kept"}
			}
			s.add(h)
			s.file = &h
		case choice == 8 && s.file != nil:
			link := *s.file
			link.Typeflag, link.Name, link.Linkname, link.Size = tar.TypeLink, h.Name, s.file.Name, 0
			s.add(link)
		case choice == 9:
			h.Typeflag, h.Linkname = tar.TypeSymlink, []string{"a", "/etc", "../../../b", "missing"}[s.random.IntN(4)]
			s.add(h)
		case choice == 10:
			h.Typeflag = tar.TypeFifo
			s.add(h)
		case choice < 13 && s.visible[h.Name] != 0:
			s.empty(h.Name)
			delete(s.visible, h.Name)
			s.layer = append(s.layer, tar.Header{Name: dir + ".wh." + base})
		}
	}
}
