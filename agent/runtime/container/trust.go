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

// wgetSettings is a file in initwire.Dir. Debian's wget ignores all bundleVariables, so it gets the authority in its settings.
const wgetSettings = "wgetrc"

// bundleVariables name the file of authorities for OpenSSL and Go, and for the programs and libraries that have their own variable.
var bundleVariables = []string{"SSL_CERT_FILE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO", "REQUESTS_CA_BUNDLE", "PIP_CERT", "HTTPLIB2_CA_CERTS",
	"NODE_EXTRA_CA_CERTS", "DENO_CERT", "AWS_CA_BUNDLE", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", "CARGO_HTTP_CAINFO"}

// withTrust returns an environment whose programs trust the task's authority. A variable that names a file already gets a copy
// of that file with the authority, so that its own authorities stay trusted. own has those files, for initwire.StartRequest.Bundles.
func withTrust(env []string) (_, own []string) {
	var set []string
	for _, name := range bundleVariables {
		bundle := path.Join(initwire.Dir, initwire.Bundle)
		if name == "NODE_EXTRA_CA_CERTS" { // Node.js keeps its own roots, and would parse all of the bundle at each start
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

// giveTrust writes the files that withTrust names. They are no part of the container's files, so no saved image has them.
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
