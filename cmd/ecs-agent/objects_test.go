package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/agent"
	"ecs/internal/daemon"
)

func TestAnAgentWhoseUploadsFailIsReadyAndSaysSo(t *testing.T) {
	status := func() agent.Status { return agent.Status{Connected: true, StoreProblem: "no such bucket"} }
	answer := httptest.NewRecorder()
	healthHandler(status, func() string { return "" }, http.NotFoundHandler()).ServeHTTP(answer, httptest.NewRequest("GET", "/readyz", nil))
	if _, warning, _ := strings.Cut(answer.Body.String(), "\n"); answer.Code != http.StatusOK || !strings.Contains(warning, "no such bucket") {
		t.Errorf("got %d %s", answer.Code, answer.Body)
	}
}

func TestBadSettingsOfTheStoreAreNamed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "agent.yaml")
	if err := os.WriteFile(file, []byte("object_store: gs://bucket\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for given, want := range map[string]string{
		"--config=" + file:                   "belongs to the control nodes",
		"--object-store=gs://bucket":         "belongs to the control nodes",
		"--object-store-credentials=" + file: "no access key",
	} {
		if status, said := checkConfig(append(settings(t), given)...); status != daemon.ExitUsage || !strings.Contains(said, want) {
			t.Errorf("%s: got status %d, %s", given, status, said)
		}
	}
}
