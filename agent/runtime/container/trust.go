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

// wgetConfigName is the name of a configuration file for wget that the agent puts into a container, in initwire.Dir.
// The file makes wget trust the certificate authority with which the agent's proxy intercepts HTTPS requests. It is
// needed because Debian's wget ignores the environment variables in bundleVariables.
const wgetConfigName = "wgetrc"

// bundleVariables are the environment variables that name a file of trusted certificate authorities. OpenSSL and Go
// read the first variable. The other variables belong to individual programs and libraries.
var bundleVariables = []string{"SSL_CERT_FILE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO", "REQUESTS_CA_BUNDLE", "PIP_CERT", "HTTPLIB2_CA_CERTS",
	"NODE_EXTRA_CA_CERTS", "DENO_CERT", "AWS_CA_BUNDLE", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", "CARGO_HTTP_CAINFO"}

// withTrust returns env with additional variables. They make programs trust the task's certificate authority (CA),
// which the agent's proxy uses to intercept HTTPS requests.
//
// A variable in env may already name a file of trusted CAs. withTrust then points the variable to a copy of that file.
// ecs-init makes the copy later, and adds the task's CA to it. toCopy lists the files that ecs-init has to copy
// (initwire.StartRequest.Bundles).
func withTrust(env []string) (_, toCopy []string) {
	var set []string
	for _, name := range bundleVariables {
		bundle := path.Join(initwire.Dir, initwire.Bundle)
		// Most programs get one file with both the node's root certificates and the proxy's certificate authority.
		// Node.js gets a file with only the certificate authority, because it adds the file to its built-in root
		// certificates. Parsing the larger file at each start would gain it nothing.
		if name == "NODE_EXTRA_CA_CERTS" {
			bundle = path.Join(initwire.Dir, initwire.Authority)
		}
		for _, e := range env {
			if file, ok := strings.CutPrefix(e, name+"="); ok && file != "" {
				if !slices.Contains(toCopy, file) {
					toCopy = append(toCopy, file)
				}
				bundle = initwire.OwnBundle(slices.Index(toCopy, file))
			}
		}
		set = append(set, name+"="+bundle)
	}
	if !task.SetsVariable(env, "SYSTEM_WGETRC") {
		set = append(set, "SYSTEM_WGETRC="+path.Join(initwire.Dir, wgetConfigName))
	}
	return task.WithVariables(env, set), toCopy
}

// writeTrustFiles writes two certificate files and a wget configuration for the container. They make programs trust the
// certificate authority with which the proxy intercepts HTTPS requests. Programs find the files through environment
// variables such as SSL_CERT_FILE, which the function withTrust sets.
//
// The files go into the directory that is mounted at /.ecs in the container, so they never become part of a saved
// image.
func (h Dir) writeTrustFiles(p *allowlist.Proxy) error {
	authority, roots, err := p.Trust()
	if err != nil {
		return err
	}
	for name, content := range map[string][]byte{initwire.Authority: authority, initwire.Bundle: slices.Concat(authority, roots),
		wgetConfigName: []byte("ca_certificate = " + path.Join(initwire.Dir, initwire.Authority) + "\n")} {
		err = errors.Join(err, atomicfile.Write(filepath.Join(h.Path, name), content, 0o644))
	}
	if err != nil {
		return fmt.Errorf("give the container its certificate authority: %w", err)
	}
	return nil
}
