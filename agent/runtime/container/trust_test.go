package container

import (
	"slices"
	"strings"
	"testing"
)

func TestAVariableWithABundleKeepsItsAuthorities(t *testing.T) {
	env, own := withTrust([]string{"A=1", "SSL_CERT_FILE=/own.pem", "PIP_CERT=/own.pem", "CURL_CA_BUNDLE=", "DENO_CERT=/deno.pem", "SYSTEM_WGETRC=/rc"})
	if !slices.Equal(own, []string{"/own.pem", "/deno.pem"}) {
		t.Errorf("got the files %q", own)
	}
	for _, want := range strings.Fields(`A=1 SSL_CERT_FILE=/dev/shm/.ecs-ca-0.pem PIP_CERT=/dev/shm/.ecs-ca-0.pem DENO_CERT=/dev/shm/.ecs-ca-1.pem
		CURL_CA_BUNDLE=/.ecs/ca-bundle.pem NODE_EXTRA_CA_CERTS=/.ecs/ca.pem SYSTEM_WGETRC=/rc`) {
		if !slices.Contains(env, want) || len(env) != len(bundleVariables)+2 {
			t.Errorf("got %q, want %s and each variable once", env, want)
		}
	}
}
