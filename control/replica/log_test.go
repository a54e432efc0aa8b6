package replica

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"testing"
	"time"
)

func TestRaftsDurationDoesNotReplaceTheTimeOfALine(t *testing.T) {
	var text bytes.Buffer
	newHCLogger(slog.New(slog.NewJSONHandler(&text, nil))).Warn("failed to contact", "server-id", "time", "time", time.Second)
	var line struct {
		Time     time.Time
		Duration time.Duration
		Server   string `json:"server-id"`
	}
	if err := json.Unmarshal(text.Bytes(), &line); err != nil || line.Duration != time.Second || line.Server != "time" {
		t.Errorf("got %v from %s", err, &text)
	}
}
