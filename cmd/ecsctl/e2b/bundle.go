package e2b

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"ecs/cmd/ecsctl/internal/cli"
)

// bundleVariable names the certificates that Python trusts. They replace the system's, so the cluster's CA alone would break all other HTTPS.
const bundleVariable = "SSL_CERT_FILE"

// systemBundles are the files with the system's certificates on Debian, Red Hat, SUSE, and Alpine or macOS.
var systemBundles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"}

// separator precedes the cluster's CA in a bundle, so that a shell which changes to another cluster stops trusting the first one.
const separator = "\n# The CA of an ECS cluster, added by ecsctl e2b env\n"

// writeBundle stores the certificates that the user trusts together with the cluster's CA, and returns the file's path.
func writeBundle(vars cli.Vars, caFile string) (string, error) {
	ca, err := cli.ReadCertificates(caFile)
	if err != nil {
		return "", err
	}
	trusted, err := readTrusted(vars)
	if err != nil {
		return "", err
	}
	trusted, _, _ = bytes.Cut(trusted, []byte(separator))
	dir := cli.SettingsDir(vars)
	if dir == "" {
		return "", errors.New("neither HOME nor XDG_CONFIG_HOME names a directory for settings")
	}
	// The name does not depend on the CA itself, so that each new dev cluster replaces the file of the last one.
	sum := sha256.Sum256(slices.Concat(trusted, []byte(caFile)))
	path := filepath.Join(dir, fmt.Sprintf("certificates-%x.pem", sum[:8]))
	return path, cli.WriteSettings(path, slices.Concat(trusted, []byte(separator), ca), 0o644)
}

func readTrusted(vars cli.Vars) ([]byte, error) {
	if own := vars.Get(bundleVariable); own != "" {
		return os.ReadFile(own)
	}
	for _, file := range systemBundles {
		if trusted, err := os.ReadFile(file); err == nil {
			return trusted, nil
		}
	}
	return nil, errors.New("this system has no file with its certificates; point " + bundleVariable + " at the file that `python -m certifi` prints, and repeat this command")
}
