package collect_test

import (
	"archive/tar"
	"fmt"
	"path"
	"slices"
	"testing"

	"ecs/agent/runtime/collect"
)

func TestAPathThatIsALinkIsFollowed(t *testing.T) {
	dir := func(name string) tar.Header { return tar.Header{Typeflag: tar.TypeDir, Name: name + "/"} }
	link := func(name, target string) tar.Header {
		return tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target}
	}
	e := engine{
		"/build":      of(dir("build")),
		"/build/deep": of(dir("deep")),
		"/build/run1": of(dir("run1"), tar.Header{Typeflag: tar.TypeReg, Name: "run1/a", Size: 1}, link("run1/absolute", "/build/run1/a"),
			link("run1/back", "../run1/a"), link("run1/beside", "a"), link("run1/other", "/build/run10"), tar.Header{Typeflag: tar.TypeLink, Name: "run1/hard", Linkname: "run1/a"}),
		"/.ecs": of(dir(".ecs")),
	}
	for name, target := range map[string]string{"/build/latest": "run1", "/short": "build/deep", "/again": "/short/../latest",
		"/dangling": "nowhere", "/loop": "loop", "/root": "build/../..", "/init": "/.ecs"} {
		e[name] = of(link(path.Base(name), target))
	}
	to := &sink{space: 1 << 20}
	done, err := collect.Outputs(t.Context(), e, []string{"/dangling", "/loop", "/root", "/init", "/again"}, to, collect.OutputLimits())
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, h := range headers(t, to.Bytes()) {
		got = append(got, fmt.Sprintf("%c %s %s", h.Typeflag, h.Name, h.Linkname))
	}
	want := []string{"5 again/ ", "0 again/a ", "2 again/absolute /again/a", "2 again/back /again/a", "2 again/beside a", "2 again/other /build/run10", "1 again/hard again/a"}
	if !slices.Equal(got, want) || !slices.Equal(done.Missing, []int{0, 1, 2, 3}) {
		t.Errorf("got %q and missing %v\nwant %q and the first four", got, done.Missing, want)
	}
}
