package images

import (
	"context"
	"fmt"

	"github.com/docker/docker/client"

	"ecs/ops/package/rootfs"
)

// Tree is for tests that save a container's files. It is Busybox with prog, some files below /work, and the volumes
// /srv/volume, which has files too, and /var/new/volume, which the image lacks.
const Tree = "ecs-test/tree:1"

// ListTree is a shell command for Tree that prints all that an image has to preserve of the container's files.
const ListTree = "prog tree"

// MutateTree returns a shell command for Tree that changes files at random. Like ListTree, it needs task.Spec.DefaultCaps.
func MutateTree(seed, changes int) string {
	return fmt.Sprintf("prog mutate %d %d %s", seed, changes, mutated)
}

// TraceTree is like MutateTree, but the command prints the result of each operation, and then all files with their
// hard links. It renames no directory if the variable KEEP_DIRECTORIES is set.
func TraceTree(seed, changes int) string {
	// A socket is not saved, so it would make the operations after a resume differ.
	return fmt.Sprintf("prog trace %d %d %s && find %[3]s -type s -exec rm {} + && %s && prog inodes %[3]s",
		seed, changes, mutated, ListTree)
}

// mutated lists the directories in which MutateTree changes files.
const mutated = "/work /tmp /srv/volume /var/new/volume"

// EnsureTree builds the image Tree if it is missing or outdated.
func EnsureTree(ctx context.Context, c *client.Client) error {
	return ensure(ctx, c, []spec{{Tree, []string{searchPath, `CMD ["sh"]`, "VOLUME /srv/volume /var/new/volume"}, treeFiles}})
}

func treeFiles(ctx context.Context) ([]rootfs.Entry, error) {
	prog, err := ProgBinary()
	if err != nil {
		return nil, err
	}
	files, err := busyboxFiles(ctx)
	for _, dir := range []string{"work", "work/a", "work/a/b", "work/b", "work/b/a", "work/b/a/b", "srv/volume", "srv/volume/a"} {
		files = append(files, rootfs.Dir(dir, 0o755), rootfs.File(dir+"/c", 0o644, []byte(dir)).Of(1000), rootfs.Link(dir+"/d", "c"))
	}
	return append(files, rootfs.File("bin/prog", 0o755, prog)), err
}
