package intake

import (
	"archive/tar"
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"ecs/control/codec"
	"ecs/internal/task"
)

// inherit gives a retry the secrets and the input of the earlier batch, as if its caller had sent them again.
func (a *Admission) inherit(s *Submission) error {
	old := s.Retry.Of
	secrets, err := a.Batches.OpenSecrets(old)
	if err != nil {
		return err
	}
	// A password must reach only the registry for which it was given.
	if s.Secrets.Auth != nil || !codec.SameRegistry(old.Template.Spec.Image, s.Spec.Image) {
		secrets.Auth = s.Secrets.Auth
	}
	if err := s.Retry.Values.ApplyTo(&s.Spec, secrets); err != nil {
		return err
	}
	s.Spec.ShowInput(secrets)
	s.Secrets, s.Spec.Secrets, s.Spec.SecretEnvNames, s.Spec.HasAuth = *secrets, nil, nil, false
	if len(s.Retry.Tars) == 0 || len(s.Spec.Files) == 0 {
		return nil
	}
	// Listed files are created after all tars, so they would replace the new files.
	listed, err := TarOf(s.Spec.Files, a.Now())
	s.Spec.Files, s.Retry.Tars = nil, slices.Concat([][]byte{listed}, s.Retry.Tars)
	return err
}

// TarOf returns a tar that creates the files.
func TarOf(files []task.File, changed time.Time) ([]byte, error) {
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	for _, f := range files {
		err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: "." + f.Path, Mode: int64(cmp.Or(f.Mode, 0o644)), Size: int64(len(f.Content)), ModTime: changed.Truncate(time.Second)})
		if err == nil {
			_, err = w.Write(f.Content)
		}
		if err != nil {
			return nil, fmt.Errorf("pack the file %q: %w", f.Path, err)
		}
	}
	err := w.Close()
	return packed.Bytes(), err
}
