package overlaymount

import (
	"reflect"
	"testing"

	"ecs/agent/runtime/mountinfo"
)

func TestLayersOfBothImageStores(t *testing.T) {
	for options, want := range map[string]Layers{
		"rw,lowerdir=/o/l/A:/o/l/B,upperdir=/o/c/diff,index=off,redirect_dir=off": {
			"/o", []string{"l/A", "l/B"}, []string{"redirect_dir=on"}},
		"rw,lowerdir=l/A:l/B,upperdir=c/diff":                  {"/driver", []string{"l/A", "l/B"}, []string{"redirect_dir=on"}},
		"rw,lowerdir=l/A,upperdir=c/diff,userxattr":            {"/driver", []string{"l/A"}, []string{"userxattr"}},
		"rw,lowerdir=2/fs:1/fs,upperdir=/s/3/fs":               {"/s", []string{"2/fs", "1/fs"}, []string{"redirect_dir=on"}},
		"lowerdir+=/s/2/fs,lowerdir+=/s/1/fs,upperdir=/s/3/fs": {"/s", []string{"2/fs", "1/fs"}, []string{"redirect_dir=on"}},
	} {
		if got := LayersOf(mountinfo.Mount{Options: options}, "/driver"); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, want %v", options, got, want)
		}
	}
}
