package container

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"ecs/internal/task"
)

func TestNewIdentityFilesReplaceAllOldOnes(t *testing.T) {
	dir := Dir{Path: t.TempDir()}
	for _, files := range []task.IdentityFiles{{"a": "1", "b": "2"}, {"b": "3"}, {}} {
		if err := dir.writeIdentity(files); err != nil {
			t.Fatal(err)
		}
		got := task.IdentityFiles{}
		paths, _ := filepath.Glob(filepath.Join(dir.Path, "identity", "*"))
		for _, path := range paths {
			content, _ := os.ReadFile(path)
			got[filepath.Base(path)] = string(content)
		}
		if !maps.Equal(got, files) {
			t.Errorf("got %q, want %q", got, files)
		}
	}
}

func TestGooglesProjectIsOnlyADefault(t *testing.T) {
	const provider = "//iam.googleapis.com/projects/123/locations/global/workloadIdentityPools/pool/providers/ecs"
	s := &task.Spec{Identities: []task.Identity{{Name: "google", Audience: provider}}}
	if got := withGoogleProject(nil, s); !slices.Equal(got, []string{"GOOGLE_CLOUD_PROJECT=123"}) {
		t.Errorf("got %q", got)
	}
	if got := withGoogleProject([]string{"GOOGLE_CLOUD_PROJECT=mine"}, s); len(got) != 1 {
		t.Errorf("got %q, want only the project of the image or the task", got)
	}
}
