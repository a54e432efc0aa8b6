package images

import (
	"os"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func TestALoginArrivesAsItWasMeant(t *testing.T) {
	c, dir := newCluster(t), t.TempDir()
	if err := os.WriteFile(dir+"/config.json", []byte(`{"auths":{"https://index.docker.io/v1/":{"username":"me","password":"saved"}}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	const piped = " -u me --password-stdin"
	for _, l := range []struct{ args, stdin, registry, password string }{
		{"https://GHCR.io/v2/" + piped, "\ufeffs3cret\r\n", "ghcr.io", "s3cret"},
		{"localhost:5000" + piped, "\xff\xfep\x00w\x00\r\x00\n\x00", "localhost:5000", "pw"},
		{"registry-1.docker.io" + piped, " {\n} \n", "docker.io", " {\n} "},
		{"https://index.docker.io/v1/ --from-docker", "", "docker.io", "saved"},
	} {
		c.expect(t, "images login "+l.args, l.stdin, 0, "", "DOCKER_CONFIG="+dir)
		if got := c.logins[l.registry]; got != (api.RegistryAuth{Username: "me", Password: l.password}) {
			t.Errorf("%s: got %q and %q", l.args, got.Username, got.Password)
		}
	}
	c.expect(t, "images login ghcr.io"+piped, "\n", 1, "empty")
	c.expect(t, "images login ghcr.io"+piped, "p\xe4ss\n", 1, "UTF-8")
	c.expect(t, "images login ghcr.io"+piped, "p\x00w\x00\n\x00", 1, "UTF-8")
	c.expect(t, "images login ghcr.io --from-docker", "", 1, "docker login ghcr.io", "DOCKER_CONFIG="+dir)
	for args, says := range map[string]string{
		"ghcr.io": "no terminal", "ghcr.io --password-stdin": "--username", "ghcr.io -u me -p s3cret": "--password-stdin",
		"me:s3cret@ghcr.io": "not valid", "acme/app": "not valid", "ecs.internal": "need no login",
	} {
		c.expect(t, "images login "+args, "", cli.ExitUsage, says)
	}
}
