//go:build full

package direct_test

import (
	"archive/tar"
	"errors"
	"testing"

	"ecs/agent/runtime/direct"
	"ecs/internal/cgroup"
	"ecs/test/images"
)

func TestAChangedLinkOfTheImageIsCountedAndCollected(t *testing.T) {
	t.Parallel()
	s := newSaving(t, rootEngine(t), direct.ModeDirect, "")
	s.open(images.Busybox, false)
	s.sh("touch /a; ln /a /b")
	linked := s.commit()
	for _, initEnds := range []bool{false, true} {
		const size = 5_000_000
		s.open(linked, true)
		// The container's upper directory then has no name of the file.
		s.sh("head -c 5000000 /dev/zero >/b; rm /b")
		if got, err := s.container.Written(t.Context()); got.Bytes < size || err != nil {
			t.Errorf("got %d written bytes and %v, want at least %d", got.Bytes, err, size)
		}
		s.adopt()
		if initEnds {
			s.check(cgroup.Kill(t.Context(), s.tenant().Cgroup()))
		}
		s.check(s.container.Kill(t.Context()))
		archive, err := s.container.CopyOut(t.Context(), "/a")
		s.check(err)
		got, err := tar.NewReader(archive).Next()
		s.check(errors.Join(err, archive.Close()))
		if got.Size != size {
			t.Errorf("after a restart of the agent, the output has %d bytes, want %d", got.Size, size)
		}
	}
}
