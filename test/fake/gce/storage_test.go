package gce

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/api/cloudresourcemanager/v1"
	"google.golang.org/api/googleapi"
	"google.golang.org/api/iam/v1"
	"google.golang.org/api/option"
	"google.golang.org/api/storage/v1"
)

func TestObjects(t *testing.T) {
	s, url := serve(t, Config{})
	c, err := storage.NewService(t.Context(), option.WithEndpoint(url+"/storage/v1/"), option.WithoutAuthentication())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Buckets.Insert(project, &storage.Bucket{Name: "ecs-packages", Location: "europe-west1"}).Do(); err != nil {
		t.Fatal(err)
	}
	// The client sends a small object in one request, and a large one in parts.
	for name, size := range map[string]int{"1.0/small.deb": 1000, "1.0/large.deb": 3 * googleapi.MinUploadChunkSize / 2} {
		content := bytes.Repeat([]byte("ecs "), size/4)
		o, err := c.Objects.Insert("ecs-packages", &storage.Object{Name: name}).Media(bytes.NewReader(content), googleapi.ChunkSize(googleapi.MinUploadChunkSize)).Do()
		if err != nil || o.Size != uint64(size) {
			t.Fatalf("%s: got %+v, %v", name, o, err)
		}
		answer, err := c.Objects.Get("ecs-packages", name).Download()
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(answer.Body)
		answer.Body.Close()
		if err != nil || !bytes.Equal(got, content) {
			t.Errorf("%s: got %d bytes, %v, want %d", name, len(got), err, size)
		}
		_, err = c.Objects.Insert("ecs-packages", &storage.Object{Name: name}).IfGenerationMatch(0).Media(bytes.NewReader(content)).Do()
		wantError(t, err, http.StatusPreconditionFailed, "conditionNotMet")
		if _, err := c.Objects.Insert("ecs-packages", &storage.Object{Name: name}).IfGenerationMatch(o.Generation).Media(bytes.NewReader(content)).Do(); err != nil {
			t.Error(err)
		}
	}
	list, err := c.Objects.List("ecs-packages").Prefix("1.0/").Do()
	if err != nil || len(list.Items) != 2 {
		t.Errorf("got %+v, %v, want 2 objects", list, err)
	}
	wantError(t, c.Buckets.Delete("ecs-packages").Do(), http.StatusConflict, "conflict")
	for _, o := range list.Items {
		if err := c.Objects.Delete("ecs-packages", o.Name).Do(); err != nil {
			t.Error(err)
		}
	}
	if err := c.Buckets.Delete("ecs-packages").Do(); err != nil {
		t.Error(err)
	}
	if left := s.Leftovers(); len(left) > 0 {
		t.Errorf("left over: %q", left)
	}
}

func TestFoldersAreListedOnceInPages(t *testing.T) {
	_, url := serve(t, Config{})
	c, err := storage.NewService(t.Context(), option.WithEndpoint(url+"/storage/v1/"), option.WithoutAuthentication())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Buckets.Insert(project, &storage.Bucket{Name: "results"}).Do(); err != nil {
		t.Fatal(err)
	}
	for _, name := range strings.Fields("a x/a/1 x/a/2 x/b/1 x/b/2 x/c x/d/1 x/e y") {
		if _, err := c.Objects.Insert("results", &storage.Object{Name: name}).Media(strings.NewReader(name)).Do(); err != nil {
			t.Fatal(err)
		}
	}
	var pages [][]string
	err = c.Objects.List("results").Prefix("x/").Delimiter("/").MaxResults(2).Pages(t.Context(), func(page *storage.Objects) error {
		for _, o := range page.Items {
			page.Prefixes = append(page.Prefixes, o.Name)
		}
		pages = append(pages, page.Prefixes)
		return nil
	})
	if got, want := fmt.Sprint(pages), "[[x/a/ x/b/] [x/d/ x/c] [x/e]]"; err != nil || got != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

func TestAccountsAndRoles(t *testing.T) {
	s, url := serve(t, Config{})
	accounts, err := iam.NewService(t.Context(), option.WithEndpoint(url+"/iam/"), option.WithoutAuthentication())
	if err != nil {
		t.Fatal(err)
	}
	projects, err := cloudresourcemanager.NewService(t.Context(), option.WithEndpoint(url+"/cloudresourcemanager/"), option.WithoutAuthentication())
	if err != nil {
		t.Fatal(err)
	}
	email := "ecs-agent@demo-project.iam.gserviceaccount.com"
	account, err := accounts.Projects.ServiceAccounts.Create("projects/"+project, &iam.CreateServiceAccountRequest{AccountId: "ecs-agent"}).Do()
	if err != nil || account.Email != email {
		t.Fatalf("got %+v, %v", account, err)
	}
	_, err = accounts.Projects.ServiceAccounts.Create("projects/"+project, &iam.CreateServiceAccountRequest{AccountId: "ecs-agent"}).Do()
	wantError(t, err, http.StatusConflict, "alreadyExists")

	policy, err := projects.Projects.GetIamPolicy(project, &cloudresourcemanager.GetIamPolicyRequest{}).Do()
	if err != nil {
		t.Fatal(err)
	}
	policy.Bindings = append(policy.Bindings, &cloudresourcemanager.Binding{Role: "roles/compute.viewer", Members: []string{"serviceAccount:" + email}})
	if _, err := projects.Projects.SetIamPolicy(project, &cloudresourcemanager.SetIamPolicyRequest{Policy: policy}).Do(); err != nil {
		t.Fatal(err)
	}
	_, err = projects.Projects.SetIamPolicy(project, &cloudresourcemanager.SetIamPolicyRequest{Policy: policy}).Do()
	wantError(t, err, http.StatusConflict, "aborted")
	if _, err := accounts.Projects.ServiceAccounts.Delete("projects/" + project + "/serviceAccounts/" + email).Do(); err != nil {
		t.Fatal(err)
	}
	if left := s.Leftovers(); len(left) != 1 {
		t.Errorf("left over: %q, want the role of the deleted account", left)
	}
}
