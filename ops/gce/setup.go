package gce

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"ecs/internal/lazy"
	"ecs/internal/text/textfile"
)

// Setup is what each new machine does before it joins, besides installing ECS. startup.sh carries it out.
type Setup struct {
	GVisor bool
	Script string // path; empty: there is none
	text   []byte // of the script as the machines get it; see load
}

const (
	attributeGVisor = "ecs-gvisor"       // true or false
	attributeScript = "ecs-setup-script" // the script's object in the bucket for packages, or noScript
	noScript        = "none"
	maxScript       = 1 << 20 // bytes
	// setupLimit is how long startup.sh lets the script run.
	setupLimit = 10 * time.Minute
)

// locate makes the script's path relative to the folder of deployment.json.
func (s *Setup) locate(folder string) error {
	if strings.Contains(s.Script, "\n") || strings.HasPrefix(s.Script, "#!") {
		return errors.New("setup_script takes the path of a file, but has the text of a script: save that in a file")
	}
	if s.Script != "" && !filepath.IsAbs(s.Script) {
		s.Script = filepath.Join(folder, s.Script)
	}
	return nil
}

// withoutGVisor matches Google's images whose distribution has no runsc, or one from 2022 that is too old.
var withoutGVisor = lazy.Regexp(`projects/(debian|ubuntu-os(-pro)?)-cloud/.*/(debian-12|ubuntu-[a-z-]*2204)`)

// load reads the script, and checks that the setup can work on the image. Only the commands that make
// templates call it, so the others work without the file.
func (s *Setup) load(image string) (err error) {
	if s.Script != "" {
		if s.text, err = readScript(s.Script); err != nil {
			return fmt.Errorf("setup_script %s: %w", s.Script, err)
		}
	} else if s.GVisor && withoutGVisor().MatchString(image) {
		return fmt.Errorf("gvisor: the image %s offers no runsc that works with ECS. "+
			"Use Debian 13, which is the default, or install runsc with a setup_script or in your own image", image)
	}
	return nil
}

// readScript returns a script in UTF-8 and with the line ends of Linux.
func readScript(path string) ([]byte, error) {
	file, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, errors.New("there is no such file: want the path of a script, relative to the deployment's file")
	} else if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxScript+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxScript {
		return nil, errors.New("the file is larger than 1 MiB: let the script download large files")
	}
	if text, err = textfile.Decode(text); err != nil {
		return nil, err
	}
	if !bytes.HasPrefix(text, []byte("#!")) {
		return nil, errors.New("want a script in UTF-8 whose first line names the interpreter, as in #!/bin/bash -e")
	}
	return []byte(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text))), nil
}

// object returns the name of the script in the bucket for packages. It ends with the hash of the content,
// so a machine of an older template finds its own script.
func (s *Setup) object() string {
	if s.text == nil {
		return noScript
	}
	return fmt.Sprintf("setup/%x", sha256.Sum256(s.text))
}

func (s *Setup) addAttributes(to map[string]string) {
	to[attributeGVisor] = strconv.FormatBool(s.GVisor)
	to[attributeScript] = s.object()
}

// uploadScript copies the script into the bucket for packages, unless it is there.
func (store *objectStore) uploadScript(ctx context.Context, s *Setup) error {
	if s.text == nil {
		return nil
	}
	bucket := store.d.packagesBucket()
	if old, err := store.read(ctx, bucket, s.object()); err != nil || bytes.Equal(old, s.text) {
		return err
	}
	store.project.say("uploading %s", s.Script)
	return store.put(ctx, bucket, s.object(), s.text)
}
