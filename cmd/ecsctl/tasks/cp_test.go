package tasks

import (
	"os"
	"testing"
)

func TestCopyFindsTheArgumentThatIsInATask(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("here", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[[2]string]copying{
		{"box", "out"}:         {task: "box", local: "out"},
		{"box", "out:1"}:       {task: "box", local: "out:1"},
		{"box:/a", "./b:/c"}:   {task: "box", path: "/a", local: "./b:/c"},
		{"box:/a:b", "-"}:      {task: "box", path: "/a:b", local: "-"},
		{"here", "box:tmp"}:    {task: "box", path: "tmp", local: "here", into: true},
		{"missing", "box:/a"}:  {task: "box", path: "/a", local: "missing", into: true},
		{"./a:b", "box:/"}:     {task: "box", path: "/", local: "./a:b", into: true},
		{"-", "box:/tmp"}:      {task: "box", path: "/tmp", local: "-", into: true},
		{"here", "box:"}:       {},
		{"box:/a", "other:/b"}: {},
		{":/a", "out"}:         {},
	} {
		if got, err := parseCopy(args[0], args[1]); got != want || (err != nil) != (want == copying{}) {
			t.Errorf("%q: got %+v, %v, want %+v", args, got, err, want)
		}
	}
}

func FuzzParseCopy(f *testing.F) {
	f.Add("box:/a", "out")
	f.Add("-", "box:/a")
	f.Fuzz(func(t *testing.T, src, dest string) {
		if got, err := parseCopy(src, dest); err == nil && (got.task == "" || got.into && got.local != src || !got.into && got.local != dest) {
			t.Errorf("%q and %q: got %+v", src, dest, got)
		}
	})
}
