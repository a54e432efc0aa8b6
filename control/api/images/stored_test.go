package images_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ecs/control/relay"
	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/control/store/objects"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
	"ecs/test/fake/layers"
)

var (
	base, code = layers.File("base", "1"), layers.File("code", "1")

	alice = []string{"Authorization", apitest.Basic(apitest.Alice, "a-secret")}
	bob   = []string{"Authorization", apitest.Basic(apitest.Bob, "b-secret")}
	olga  = []string{"Authorization", apitest.Basic(apitest.Olga, "o-secret")}
	root  = []string{"Authorization", apitest.Basic(apitest.Root, "r-secret")}
)

func storeWorld(t *testing.T) (*apitest.World, *storetest.Memory) {
	store := new(storetest.Memory)
	w := apitest.NewSandboxWorld(t, apitest.KeepingFiles(store))
	w.Apply(state.Found{Cluster: "c"})
	return w, store
}

func wantRefusal(t *testing.T, err error, code api.Code, says string) {
	t.Helper()
	if !errors.Is(err, &api.Problem{Code: code}) || !strings.Contains(err.Error(), says) {
		t.Errorf("got %v, want %s with %q", err, code, says)
	}
}

func TestAnotherOwnerGetsTheSameAnswersWithAndWithoutAnImage(t *testing.T) {
	w, _ := storeWorld(t)
	digest := layers.Of(layers.Config(base)).Digest
	probe := func() (answers []string) {
		for _, q := range [][3]string{
			{"POST", "/v2/images/plan", fmt.Sprintf(`{"name":"app","layers":[%q,%q]}`, base.Digest, digest)},
			{"PUT", "/v2/images/stored?name=app", string(layers.Config(base))},
			{"PUT", "/v2/images/layers/" + base.Digest, string(code.Gzip)},
			{"POST", "/v2/tasks", `{"image":"ecs.internal/app"}`},
			{"POST", "/v2/tasks", `{"image":"ecs.internal/app@` + digest + `"}`},
			{"POST", "/v2/batches", `{"task":{"image":"ecs.internal/app"}}` + "\n{}"},
			{"GET", "/v2/images/stored", ""}, {"GET", "/v2/images/stored?owner=alice", ""}, {"GET", "/v2/images/stored?cursor=YSBh", ""},
			{"DELETE", "/v2/images/stored?name=app", ""}, {"DELETE", "/v2/images/stored?name=app&owner=alice", ""}, {"DELETE", "/v2/images/layers", ""},
		} {
			a := w.Do(q[0], q[1], q[2], slices.Concat(bob, []string{api.HeaderCID, "probe"})...)
			answers = append(answers, fmt.Sprint(a.Status, string(a.Body)))
		}
		return answers
	}
	before := probe()
	w.Pushed("app", base)
	if after := probe(); !slices.Equal(before, after) {
		t.Errorf("got\n%s\nwant\n%s", after, before)
	}
	for _, ref := range []string{"ecs.internal/app", "ecs.internal/app@" + digest} {
		if got := w.Task(w.Do("POST", "/v2/tasks", `{"image":"`+ref+`"}`)); got.ImageDigest != digest {
			t.Errorf("the owner's task with %s has the image %q, want %s", ref, got.ImageDigest, digest)
		}
	}
	w.Shows(w.SignedIn(apitest.Alice).Get("/ui/images"), http.StatusOK, "ecs.internal/app:latest")
	w.Shows(w.SignedIn(apitest.Bob).Get("/ui/images"), http.StatusOK, "There are no stored images")
	w.Shows(w.SignedIn(apitest.Olga).Get("/ui/images"), http.StatusOK, "ecs.internal/app:latest")
	w.Problem(w.Do("DELETE", "/v2/images/stored?name=app&owner=alice", "", olga...), http.StatusForbidden, api.CodeForbidden)
	if a := w.Do("DELETE", "/v2/images/stored?name=app&owner=alice", "", root...); a.Status != http.StatusNoContent {
		t.Errorf("an admin cannot remove it: %s", a.Body)
	}
}

func TestARefusedPushLeavesTheOldImage(t *testing.T) {
	w, _ := storeWorld(t)
	ctx, c, old := t.Context(), w.Client(), w.Pushed("app", base)
	store := func(name string, config []byte) error { _, err := c.StoreImage(ctx, name, config); return err }
	wantRefusal(t, c.PushLayer(ctx, code.Digest, base.Write), api.CodeInvalidImage, "has the digest "+base.Digest)
	wantRefusal(t, c.PushLayer(ctx, code.Digest, layers.Layer{Gzip: code.Gzip[:40]}.Write), api.CodeInvalidImage, "damaged")
	wantRefusal(t, store("app", layers.Config(base, code)), api.CodeLayersMissing, "send the image again")
	wantRefusal(t, store("app", layers.Config(layers.Layer{Digest: old.Digest})), api.CodeLayersMissing, "")
	wantRefusal(t, store("app", bytes.Replace(layers.Config(base), []byte("linux"), []byte("windows"), 1)), api.CodeInvalidImage, "--platform "+layers.Platform)
	wantRefusal(t, store("app", layers.Config(slices.Repeat([]layers.Layer{base}, 123)...)), api.CodeInvalidImage, "123 layers")
	wantRefusal(t, store("app", []byte("{")), api.CodeInvalidImage, "damaged")
	wantRefusal(t, store("App", layers.Config(base)), api.CodeBadRequest, "lower case")
	if err := w.PutKey(ctx, access.Key{ID: apitest.Alice, Role: access.Run}, "a-secret"); err != nil {
		t.Fatal(err)
	}
	w.SetCeilings(apitest.Alice, access.Ceilings{Stored: 1 << 20}, access.FieldStored)
	_, _, err := layers.Push(ctx, c, "app", code, layers.Noise("large", 20<<20))
	wantRefusal(t, err, api.CodeForbidden, "ecsctl images rm")
	w.SetCeilings(apitest.Alice, access.Ceilings{Registries: []string{"docker.io"}}, access.FieldRegistries)
	wantRefusal(t, store("app", layers.Config(code)), api.CodeForbidden, "the entry ecs.internal")

	list, err := c.StoredImages(ctx, api.StoredImageOptions{})
	if err != nil || !slices.Equal(list.Images, []api.StoredImage{*old}) || list.UnusedBytes == 0 {
		t.Fatalf("got %+v and %v, want the old image and an unused layer", list, err)
	}
	pruned, err := c.PruneLayers(ctx)
	if left := slices.Collect(w.Snapshot().Images().Blobs()); err != nil || pruned.Bytes != list.UnusedBytes || len(left) != 2 || w.Snapshot().StoredBy(apitest.Alice) != old.Bytes {
		t.Errorf("pruned %+v (%v), and %d blobs are left, want only the old image", pruned, err, len(left))
	}
}

func TestALayerCountsEachTimeThatAnImageHasIt(t *testing.T) {
	w, _ := storeWorld(t)
	w.Apply(state.BeginBlob{ID: "large", Owner: apitest.Alice})
	w.Apply(state.FinishBlob{Blob: state.Blob{ID: "large", Owner: apitest.Alice, Digest: base.Digest, Unpacked: 20 << 30}})
	_, err := w.Client().StoreImage(t.Context(), "app", layers.Config(base, base))
	wantRefusal(t, err, api.CodeTooLarge, "more than 32GiB")
}

func TestAClusterThatCannotStoreImagesSaysWhatToDo(t *testing.T) {
	_, _, err := layers.Push(t.Context(), apitest.NewWorld(t).Client(), "app", base)
	wantRefusal(t, err, api.CodeNoStore, "ecsctl cluster set object_store=")
	old := apitest.NewWorld(t, apitest.BeforeUpgrade, apitest.KeepingFiles(new(storetest.Memory))).Client()
	wantRefusal(t, old.PushLayer(t.Context(), base.Digest, base.Write), api.CodeUpgrade, "finalize")
	_, err = old.StoreLogin(t.Context(), "docker.io", api.RegistryAuth{Username: "u", Password: "p"})
	wantRefusal(t, err, api.CodeUpgrade, "finalize")
}

func TestImagesAreListedInPages(t *testing.T) {
	w, _ := storeWorld(t)
	var got, want []string
	for i := range 5 {
		want = append(want, w.Pushed(fmt.Sprint("app:", i), base).Name)
	}
	for o := (api.StoredImageOptions{Limit: 2}); o.Cursor != "" || got == nil; {
		page, err := w.Client().StoredImages(t.Context(), o)
		if err != nil || len(page.Images) == 0 || len(page.Images) > 2 {
			t.Fatalf("got %+v, %v", page, err)
		}
		for _, image := range page.Images {
			got = append(got, image.Name)
		}
		o.Cursor = page.Next
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestACommitHasTheSettingsOfItsTaskButNoSecret(t *testing.T) {
	w, store := storeWorld(t)
	id := w.Submitted(`{"image":"busybox:1","idle":true,"user":"app","workdir":"/w","env":["A=task"],"secret_env":["B=hidden","TOKEN=hidden"]}`)
	w.Start(id)
	for _, other := range [][]string{bob, root} {
		if a := w.Do("POST", "/v2/tasks/"+string(id)+"/commit", `{"name":"app"}`, other...); a.Status != http.StatusNotFound && a.Status != http.StatusForbidden {
			t.Errorf("another owner got %d %s", a.Status, a.Body)
		}
	}
	if _, err := w.Client().Sandbox(string(id)).Commit(t.Context(), "app"); err != nil {
		t.Fatal(err)
	}
	var all []byte
	for _, name := range store.Names() {
		store.Change(name, func(b []byte) []byte { all = append(all, b...); return b })
	}
	if want := `"config":{"User":"app","Env":["B=image","A=task"],"Cmd":["sh"],"WorkingDir":"/w"}`; !bytes.Contains(all, []byte(want)) {
		t.Errorf("the store has %q, want %s", all, want)
	}
	w.Saves.Err = relay.ErrSaveBroken
	w.Problem(w.Do("POST", "/v2/tasks/"+string(id)+"/commit", `{"name":"app"}`), http.StatusServiceUnavailable, api.CodeUnreachable)
}

func TestCommitsShareTheirBaseAndStayBelowTheLimitOfLayers(t *testing.T) {
	w, _ := storeWorld(t)
	commit := func(from string) *api.StoredImage {
		id := w.Submitted(`{"idle":true,"image":"` + from + `"}`)
		defer w.Finish(w.Start(id), task.Result{Outcome: task.Cancelled})
		image, err := w.Client().Sandbox(string(id)).Commit(t.Context(), "app")
		if err != nil {
			t.Fatal(err)
		}
		return image
	}
	commit("busybox:1")
	image := commit("busybox:1")
	for range 150 {
		image = commit(image.Name)
	}
	if blobs := slices.Collect(w.Snapshot().Images().Blobs()); w.Saves.Bases.Load() != 3 || len(blobs) != image.Layers+1 {
		t.Errorf("got %d copies of a whole image and %d blobs for %d layers, want 3 copies and only the last image", w.Saves.Bases.Load(), len(blobs), image.Layers)
	}
}

func TestALoginIsNeverReturned(t *testing.T) {
	w, _ := storeWorld(t)
	const body = `{"username":"hidden-user","password":"hidden-password"}`
	for _, a := range []apitest.Answer{w.Do("PUT", "/v2/images/logins/Index.Docker.io", body, alice...), w.Do("GET", "/v2/images/logins", "", alice...), w.Do("GET", "/v2/images/logins?owner=*", "", root...)} {
		if !bytes.Contains(a.Body, []byte(`"registry":"docker.io"`)) || bytes.Contains(a.Body, []byte("hidden")) {
			t.Errorf("got %s", a.Body)
		}
	}
	w.Problem(w.Do("DELETE", "/v2/images/logins/docker.io", "", bob...), http.StatusNotFound, api.CodeNotFound)
	for _, host := range []string{"ecs.internal", "registry", "a%20b.example"} {
		w.Problem(w.Do("PUT", "/v2/images/logins/"+host, body), http.StatusBadRequest, api.CodeBadRequest)
	}
	for i := range state.MaxLogins - 1 {
		w.Do("PUT", fmt.Sprintf("/v2/images/logins/r%d.example", i), body, alice...)
	}
	w.Problem(w.Do("PUT", "/v2/images/logins/more.example", body, alice...), http.StatusConflict, api.CodeTooMany)
}

func TestAPushNoticesAnyMissingOrShortObject(t *testing.T) {
	w, store := storeWorld(t)
	large := layers.Noise("large", 9<<20)
	w.Pushed("app", large)
	for what, damage := range map[string]func(name string){
		"missing": func(name string) { store.Delete(t.Context(), name) },
		"short":   func(name string) { store.Change(name, func(data []byte) []byte { return data[:1] }) },
	} {
		for _, name := range store.Names() {
			if strings.HasSuffix(name, ".000001") {
				damage(name)
			}
		}
		if image, sent, err := layers.Push(t.Context(), w.Client(), "app", large); err != nil || sent != 1 || image.Damaged {
			t.Errorf("%s: got %+v after %d layers (%v), want the layer sent again", what, image, sent, err)
		}
	}
}

func TestACommitBeginsAgainIfALayerVanishes(t *testing.T) {
	w, _ := storeWorld(t)
	id, _ := w.Sandbox()
	w.Saves.OnBase = func() { w.Client().PruneLayers(t.Context()) }
	if _, err := w.Client().Sandbox(string(id)).Commit(t.Context(), "app"); err != nil {
		t.Error(err)
	}
}

func TestWarmRequestsBelongToTheirOwners(t *testing.T) {
	w, _ := storeWorld(t)
	warm := func(as []string) apitest.Answer {
		w.Do("PUT", "/v2/images/layers/"+base.Digest, string(base.Gzip), as...)
		w.Do("PUT", "/v2/images/stored?name=app", string(layers.Config(base)), as...)
		return w.Do("POST", "/v2/images/warm", `{"image":"ecs.internal/app","count":1}`, as...)
	}
	warm(olga)
	warm(root)
	requested := func(want int) {
		t.Helper()
		all := apitest.DecodeAs[api.ImageList](t, w.Do("GET", "/v2/images", "", root...)).Images
		if got := all[len(all)-1].Warm; got != want {
			t.Errorf("got %d requested containers, want %d", got, want)
		}
	}
	requested(2)
	const none = `{"image":"ecs.internal/app","count":0}`
	w.ProblemSays(w.Do("POST", "/v2/images/warm?owner=root", none, olga...), http.StatusForbidden, api.CodeForbidden, "admin")
	w.ProblemSays(w.Do("POST", "/v2/images/warm?owner=olga", `{"image":"busybox:1","count":1}`, root...), http.StatusBadRequest, api.CodeBadRequest, "only be removed")
	if notes := apitest.DecodeAs[api.WarmAnswer](t, w.Do("POST", "/v2/images/warm", none, root...)).Notes; len(notes) != 1 || !strings.Contains(notes[0], "--owner olga") {
		t.Errorf("got %q, want a note on the other request", notes)
	}
	requested(1)
	w.Do("POST", "/v2/images/warm?owner=olga", none, root...)
	requested(0)
}

func TestACommitWhoseNameIsRefusedLeavesNoLayers(t *testing.T) {
	w := apitest.NewSandboxWorld(t, func(c *apitest.Config) {
		w := c.Reader.(*apitest.World)
		c.StoredImages = images.New(refusingNames{w}, objects.NewStore(objects.Config{Store: new(storetest.Memory)}, w.Snapshot), c.Log)
	})
	w.Apply(state.Found{Cluster: "c"})
	id, _ := w.Sandbox()
	_, err := w.Client().Sandbox(string(id)).Commit(t.Context(), "app")
	wantRefusal(t, err, api.CodeForbidden, "no more names")
	for b := range w.Snapshot().Images().Blobs() {
		t.Errorf("the blob %s is left", b.Digest)
	}
}

type refusingNames struct{ *apitest.World }

func (r refusingNames) Change(ctx context.Context, cmd state.Command, what string) error {
	if _, ok := cmd.(state.NameImage); ok {
		return &task.Error{Code: task.CodeForbidden, Message: "no more names"}
	}
	return r.World.Change(ctx, cmd, what)
}
