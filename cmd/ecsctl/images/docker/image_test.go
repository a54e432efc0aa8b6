package docker

import (
	"encoding/json"
	"testing"
)

func FuzzAnImageIsDescribedFullyOrNotAtAll(f *testing.F) {
	f.Add(`id linux/amd64 {"Os":"linux","Config":{"Cmd":["a b"]},"RootFS":{"Layers":["sha256:00"]}}`)
	f.Add(`id / {"Config":null,"RootFS":{}}`)
	f.Fuzz(func(t *testing.T, text string) {
		if image := parseImage(text); json.Valid(image.Config) != (len(image.Layers) > 0) {
			t.Errorf("got the configuration %q with the layers %q", image.Config, image.Layers)
		}
	})
}

func TestTheConfigurationDoesNotDependOnDockersVersion(t *testing.T) {
	configOf := func(fields string) string {
		return string(parseImage(`id linux/amd64 {"Os":"linux","Config":{` + fields + `},"RootFS":{"Layers":["sha256:00"]}}`).Config)
	}
	older := configOf(`"Hostname":"","Tty":false,"Image":"sha256:11","User":"","Entrypoint":null,"Cmd":["a"]`)
	if newer := configOf(`"Cmd":["a"]`); older != newer || newer == configOf(`"Cmd":["b"]`) {
		t.Errorf("got %s and %s, want the same configuration with its command", older, newer)
	}
}
