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

// wgetSettings is the name of a configuration file for wget, which is placed in initwire.Dir. The file makes wget trust
// the task's certificate authority. It is needed because Debian's wget ignores the variables in bundleVariables.
const wgetSettings = "wgetrc"

// bundleVariables are the environment variables that name a file of trusted certificate authorities. OpenSSL and Go
// read the first variable. The other variables belong to individual programs and libraries.
var bundleVariables = []string{"SSL_CERT_FILE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO", "REQUESTS_CA_BUNDLE", "PIP_CERT", "HTTPLIB2_CA_CERTS",
	"NODE_EXTRA_CA_CERTS", "DENO_CERT", "AWS_CA_BUNDLE", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", "CARGO_HTTP_CAINFO"}

// withTrust returns env with variables that make programs trust the task's certificate authority. A variable in env may
// already name a file of trusted authorities. Such a variable is changed to name a copy of the file, to which the
// task's authority is added. The result own lists the files that have to be copied, for initwire.StartRequest.Bundles.
func withTrust(env []string) (_, own []string) {
	var set []string
	for _, name := range bundleVariables {
		bundle := path.Join(initwire.Dir, initwire.Bundle)
		// Node.js gets only the task's authority. It keeps its built-in root certificates anyway, and would parse the
		// whole bundle at each start.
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

// giveTrust writes the certificate files and the wget settings that the variables from withTrust name. It writes them
// to the directory that is mounted into the container at initwire.Dir, so they never become part of a saved image.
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
