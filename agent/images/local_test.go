package images

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ecs/agent/runtime"
	"ecs/internal/task"
)

func TestWhichImagesTheSettingNames(t *testing.T) {
	for setting, want := range map[string]struct{ named, others string }{
		"":                     {"", "app r.test/app:1"},
		"deny":                 {"", "app deny"},
		"allow":                {"app r.test:5000/a/b:1", ""},
		"*":                    {"app r.test:5000/a/b:1", ""},
		"app":                  {"app app:1 library/app:2 index.docker.io/app", "apps team/app r.test/app app/x"},
		"app:1,b:2":            {"docker.io/library/app:1 b:2", "app app:10 app:2"},
		"app:1.*":              {"app:1.2", "app:1 app:102"},
		"index.docker.io/app":  {"app", "team/app"},
		"docker.io/*":          {"app team/app", "r.test/app"},
		"team/*":               {"team/app team/a/b:1", "team teams/app r.test/team/app"},
		"localhost/app":        {"localhost/app:1", "app docker.io/localhost/app"},
		"r.test:5000/app":      {"r.test:5000/app:1", "r.test/app r.test:5000/app2 rxtest:5000/app"},
		"r.test:*/app:stable":  {"r.test:5000/app:stable", "r.test:5000/app"},
		"*:public,*/team/tool": {"app:public r.test/a:public r.test/team/tool team/tool", "app r.test/public"},
	} {
		names := named(t, strings.FieldsFunc(setting, func(r rune) bool { return r == ',' })...)
		for wanted, all := range map[bool]string{true: want.named, false: want.others} {
			for image := range strings.FieldsSeq(all) {
				ref, err := Config{}.parse(image)
				if got := len(names.namesOf(ref)) > 0; err != nil || got != wanted {
					t.Errorf("%q names %s: got %t, %v", setting, image, got, err)
				}
			}
		}
	}
}

func TestBadNamesOfLocalImagesAreRefused(t *testing.T) {
	hash := strings.Repeat("ab", 32)
	for _, entry := range []string{"App", "app 1", "app:", "app?", "app@sha256:" + hash, hash, "sha256:" + hash, "deny"} {
		if _, err := ParseLocalNames([]string{"good", entry}); err == nil || !strings.Contains(err.Error(), entry) {
			t.Errorf("%s: got %v, want an error that names it", entry, err)
		}
	}
}

func FuzzLocalNames(f *testing.F) {
	for _, seed := range []string{"app", "r.test:5000/a/b:1", "index.docker.io/a", "Host/a", "[::1]:5000/a", "a/*:*"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, entry string) {
		names, err := ParseLocalNames([]string{entry})
		if err != nil || entry == denyAll || strings.Contains(entry, "*") {
			return
		}
		if ref, err := (Config{}).parse(entry); err != nil || !names.hasTag(ref.local[0]) {
			t.Errorf("%q does not name itself: %v", entry, err)
		}
	})
}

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
		b.Images = b.images(t, func(c *Config) { c.Insecure, c.Dir, c.Local = []string{b.host}, b.dir, LocalNames{} })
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
