package images

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ecs/agent/runtime"
	"ecs/internal/localimage"
	"ecs/internal/task"
)

// Two nodes get the same random requests. The engine of only one has the operator's images, which are not named.
func TestAnUnnamedImageMakesNoDifference(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		b.reg.RequireTokens(401)
		public, private := b.push(t, "public", "1"), b.push(t, "private", "1")
		b.reg.Private("private", "alice")
		id := strings.Repeat("ab", 32)
		all := []string{b.host + "/public:1", b.host + "/public@" + public, b.host + "/private:1",
			b.host + "/private@" + private, b.host + "/built:1", "docker.io/library/built:1"}
		used, empty := new(store), new(store)
		for _, name := range all {
			used.Put(name, runtime.NodeImage{ID: "sha256:" + id, Tagged: true})
		}
		all = append(all, "built:1", "library/built:1", "private:1", id[:12], "sha256:"+id)
		var nodes []*Images
		for _, engine := range []*store{used, empty} {
			nodes = append(nodes, b.images(t, func(c *Config) {
				c.Store, c.Insecure, c.DefaultRegistry = engine, []string{b.host}, b.host
				c.Local = named(t, "built:2", b.host+"/private:2", "other")
			}))
		}

		random := rand.New(rand.NewPCG(1, 2))
		for step := range 120 {
			if step == 100 {
				b.close()
			}
			q := Request{Ref: all[random.IntN(len(all))], Owner: "o", Task: "t"}
			q.Pull = []task.PullPolicy{"", task.PullAlways, task.PullNever}[random.IntN(3)]
			q.Auth = []*task.RegistryAuth{nil, alice}[random.IntN(2)]
			if random.IntN(8) == 0 {
				q.Pin.LocalID = "sha256:" + id
			}
			var got []string
			for _, node := range nodes {
				image, err := node.Ensure(t.Context(), q)
				got = append(got, fmt.Sprint(image, err, node.Present(t.Context())))
			}
			if got[0] != got[1] {
				t.Fatalf("%s with the policy %q: got\n%s\nand without the images\n%s", q.Ref, q.Pull, got[0], got[1])
			}
		}
		for _, node := range nodes {
			node.close()
		}
	})
}

// Release 1.5 listed the operator's images that tasks had used, beside those that it had the engine pull.
func TestOnlyTheAgentsOwnImagesStayUsableAfterAnUpgrade(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		digests := map[string]string{}
		var entries []string
		for _, repository := range []string{"agents", "operators"} {
			digests[repository] = b.push(t, repository, "1")
			name := b.host + "/" + repository + "@" + digests[repository]
			b.store.Put(name, runtime.NodeImage{ID: repository})
			entries = append(entries, fmt.Sprintf(`%q:{"name":%[1]q,"refs":[%q],"complete":true,"foreign":%t}`,
				name, repository, repository == "operators"))
		}
		b.Images.close()
		writeFile(t, filepath.Join(b.dir, "engine-images.json"), "{"+strings.Join(entries, ",")+"}")
		b.Images = b.images(t, func(c *Config) { c.Insecure, c.Dir, c.Local = []string{b.host}, b.dir, localimage.Names{} })
		if got := b.Present(t.Context()); !slices.Equal(got, []string{"agents"}) {
			t.Errorf("got %v as present, want only the agent's image", got)
		}
		for loads, repository := range []string{"agents", "operators"} {
			b.mustEnsure(t, "o", b.host+"/"+repository+":1", nil, digests[repository])
			if b.store.Loads() != loads {
				t.Errorf("after the %s image: got %d downloads, want %d", repository, b.store.Loads(), loads)
			}
		}
	})
}
