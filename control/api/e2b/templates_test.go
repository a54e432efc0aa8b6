package e2b_test

import (
	"archive/tar"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/test/fake/apitest"
)

func TestABadBuildIsRefusedAtOnce(t *testing.T) {
	ann := apitest.E2BKey("ann")
	newE2BWorld(t, access.Key{ID: "ann"}).Want(409, "object_store", "POST", "/v3/templates", `{"name":"a"}`, ann...)

	w := apitest.NewE2BWorldWith(t, apitest.KeepingFiles(new(storetest.Memory)), access.Key{ID: "ann", Ceilings: access.Ceilings{Registries: []string{"ecs.internal"}}})
	for body, want := range map[string]string{`{}`: "name", `{"name":"base"}`: "e2b_image", `{"name":"a","tags":["b c"]}`: "name", `{"name":"a","memoryMB":1}`: "memoryMB"} {
		w.Want(400, want, "POST", "/v3/templates", body, ann...)
	}
	var made struct{ BuildID string }
	if err := json.Unmarshal(w.Want(202, "", "POST", "/v3/templates", `{"name":"a"}`, ann...), &made); err != nil {
		t.Fatal(err)
	}
	build := "/templates/a/builds/" + made.BuildID
	for step, want := range map[string]string{`"ADD"`: "not supported", `"RUN"`: "too few", `"ENV","args":["A"]`: "too few", `"COPY","args":["a","b"]`: "filesHash"} {
		w.Want(400, want, "POST", "/v2"+build, `{"fromImage":"app","steps":[{"type":`+step+`}]}`, ann...)
	}
	w.Want(501, "get-login-password", "POST", "/v2"+build, `{"fromImage":"app","fromImageRegistry":{"type":"aws"}}`, ann...)
	w.Want(404, "not found", "POST", "/v2"+build+"0", `{"fromImage":"app"}`, ann...)
	w.Want(200, `"waiting"`, "GET", build+"/status?logsOffset=9", "", ann...)
	w.Want(403, "--registries", "POST", "/v2"+build, `{"fromImage":"app"}`, ann...)
	w.Want(200, "--registries", "GET", build+"/status", "", ann...)
}

func TestTheURLOfAnUploadTakesOneFileForALimitedTime(t *testing.T) {
	var ahead atomic.Int64
	w := apitest.NewE2BWorldWith(t, func(c *apitest.Config) {
		apitest.KeepingFiles(new(storetest.Memory))(c)
		c.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	}, access.Key{ID: "ann"}, access.Key{ID: "bob"})
	w.Apply(state.Found{Cluster: "c"})
	offer := func(key, present string) string {
		var got struct{ URL string }
		if err := json.Unmarshal(w.Want(201, `"present":`+present, "GET", "/templates/a/files/"+strings.Repeat("a", 64), "", apitest.E2BKey(key)...), &got); err != nil {
			t.Fatal(err)
		}
		return strings.TrimPrefix(got.URL, w.URL)
	}
	var files strings.Builder
	_ = tar.NewWriter(&files).WriteHeader(&tar.Header{Name: "a"})
	url := offer("ann", "false")
	for old, other := range map[string]string{"key=ann": "key=bob", "hash=a": "hash=b", "expires=": "expires=1"} {
		w.Want(401, "wrong", "PUT", strings.Replace(url, old, other, 1), files.String())
	}
	w.Want(422, "not a tar", "PUT", url, "nonsense")
	w.Want(204, "", "PUT", url, files.String())
	offer("ann", "true")
	bobs := offer("bob", "false")
	w.Apply(state.RevokeKey{ID: "bob"})
	w.Want(401, "revoked", "PUT", bobs, files.String())
	ahead.Store(int64(2 * time.Hour))
	w.Want(401, "expired", "PUT", url, files.String())
}
