package container

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"ecs/agent/runtime/allowlist"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/atomicfile"
	"ecs/internal/task"
)

// wgetSettings is the name of a file in initwire.Dir. The file configures wget to trust the task's certificate
// authority. It is needed because Debian's wget ignores the variables in bundleVariables.
const wgetSettings = "wgetrc"

// bundleVariables are the environment variables that name a file of trusted certificate authorities. OpenSSL and Go
// read the first variable. The other variables belong to individual programs and libraries.
var bundleVariables = []string{"SSL_CERT_FILE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO", "REQUESTS_CA_BUNDLE", "PIP_CERT", "HTTPLIB2_CA_CERTS",
	"NODE_EXTRA_CA_CERTS", "DENO_CERT", "AWS_CA_BUNDLE", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", "CARGO_HTTP_CAINFO"}

// withTrust returns env with additional variables. They make programs trust the task's certificate authority (CA),
// which the agent's proxy uses to intercept HTTPS requests.
//
// A variable in env may already name a file of trusted CAs. withTrust then points the variable to a copy of that file.
// ecs-init makes the copy later, and adds the task's CA to it. The second result lists the files to copy, for
// initwire.StartRequest.Bundles.
func withTrust(env []string) (_, own []string) {
	var set []string
	for _, name := range bundleVariables {
		bundle := path.Join(initwire.Dir, initwire.Bundle)
		// For Node.js, use a file with only the task's CA instead of the full bundle. Node.js adds this file to its
		// built-in root certificates, and would parse the full bundle at each start for no gain.
		if name == "NODE_EXTRA_CA_CERTS" {
			bundle = path.Join(initwire.Dir, initwire.Authority)
		}
		for _, e := range env {
			if file, ok := strings.CutPrefix(e, name+"="); ok && file != "" {
				if !slices.Contains(own, file) {
					own = append(own, file)
				}
				bundle = initwire.OwnBundle(slices.Index(own, file))
			}
		}
		set = append(set, name+"="+bundle)
	}
	if !task.SetsVariable(env, "SYSTEM_WGETRC") {
		set = append(set, "SYSTEM_WGETRC="+path.Join(initwire.Dir, wgetSettings))
	}
	return task.WithVariables(env, set), own
}

// giveTrust writes the certificate files and the wget settings that make programs trust the task's certificate
// authority (see withTrust). The files go into the directory that is mounted in the container at initwire.Dir, so they
// never become part of a saved image.
func (h Dir) giveTrust(p *allowlist.Proxy) error {
	authority, roots, err := p.Trust()
	if err != nil {
		return err
	}
	for name, content := range map[string][]byte{initwire.Authority: authority, initwire.Bundle: slices.Concat(authority, roots),
		wgetSettings: []byte("ca_certificate = " + path.Join(initwire.Dir, initwire.Authority) + "\n")} {
		err = errors.Join(err, atomicfile.Write(filepath.Join(h.Path, name), content, 0o644))
	}
	if err != nil {
		return fmt.Errorf("give the container its certificate authority: %w", err)
	}
	return nil
}
