package savewriter

import (
	"os"
	"testing"
)

// In the image, c/c has the further names a/b/a and b/a/a.
func TestAChangeThroughOneNameIsSavedUnderAllNames(t *testing.T) {
	for name, scripts := range map[string][]string{
		"a write":                  {"echo 1 >>c/c", "echo 2 >>b/a/a"},
		"the used name is deleted": {"echo 1 >>c/c; rm c/c", "chmod 600 a/b/a; rm -r a"},
		"a name is replaced":       {"echo 1 >>c/c; echo 2 >new; mv new b/a/a", "mv c/c moved", "rm moved a/b/a"},
		"a directory is renamed":   {"mv b moved", "echo 1 >>moved/a/a; rm -r moved"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBox(t, "redirect_dir=on,index=on")
			b.put("ballast", 200_000)
			for _, script := range scripts {
				b.check(sh(b.root, script))
				b.saveAndCompare()
			}
		})
	}
}

func TestTheImageIsSearchedForLinksOnlyOnce(t *testing.T) {
	b := newBox(t, "index=on")
	b.check(sh(b.root, "echo 1 >>c/c"))
	b.save()
	// The overlay keeps its layer, but a search would no longer find it.
	b.check(os.Rename(b.dir+"/lower", b.dir+"/hidden"))
	b.check(sh(b.root, "echo 1 >>b/b"))
	b.save()
	b.check(os.Rename(b.dir+"/hidden", b.dir+"/lower"))
	b.saveAndCompare()
}
