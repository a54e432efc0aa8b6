package objects_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"ecs/control/store/objects"
	"ecs/internal/version"
)

func (n *node) upload(owner, name string) *objects.Upload {
	u := n.objects.Begin(n.t.Context(), owner, "t", name)
	_, _ = u.Write([]byte("x")) // Finish reports the error
	return u
}

func TestSlowCallersHarmOnlyTheirOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, version.Log)
		n.must(n.check())
		n.objects.LimitMemory(20) // more than the Uploader has buffers
		for i := range 20 {
			defer n.upload("bob", fmt.Sprint("slow", i)).Close()
		}
		excess := n.upload("bob", "excess")
		began := time.Now()
		if bob, ann := excess.Finish(), n.upload("ann", "a").Finish(); !errors.Is(bob, objects.ErrBusy) || ann != nil || time.Since(began) > 0 {
			t.Errorf("after %s, the owner of the slow uploads got %v, and another one %v", time.Since(began), bob, ann)
		}
	})
}

func TestEveryEndOfAnUploadFreesItsMemory(t *testing.T) {
	n := newNode(t, version.Log)
	n.must(n.check())
	memory := n.objects.LimitMemory(20)
	unused := n.upload("ann", "unused")
	n.must(n.upload("ann", "kept").Finish(), n.upload("ann", "closed").Close(), n.upload("ann", "discarded").Discard())
	n.must(unused.Finish(), unused.Discard())
	if n.wantIn(n.dir+"/live/t", "kept.000000"); memory.Used() != 0 {
		t.Errorf("%d bytes are still reserved", memory.Used())
	}
}
