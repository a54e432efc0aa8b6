package gce

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
	"google.golang.org/api/compute/v1"

	gcefake "ecs/test/fake/gce"
)

func writeScript(t *testing.T, d *Deployment, text string) {
	t.Helper()
	if err := os.WriteFile(d.Setup.Script, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// falseScripts are records of machines, on which the script #!/bin/false fails.
type falseScripts struct{ gcefake.Records }

func (falseScripts) Console(_ context.Context, i *compute.Instance) (string, error) {
	if (&simulated{Instance: i}).attribute(attributeScript) != (&Setup{text: []byte("#!/bin/false")}).object() {
		return "", nil
	}
	return fmt.Sprintf("ecs: setup %d failed: exit status 1\n", i.Id), nil
}

func TestScriptsAreReadAsEditorsSaveThem(t *testing.T) {
	const plain = "#!/bin/sh\necho é\n"
	utf16 := func(mark unicode.BOMPolicy) string {
		text, _ := unicode.UTF16(unicode.LittleEndian, mark).NewEncoder().String("#!/bin/sh\r\necho é\r\n")
		return text
	}
	d := deployment(t, `, "setup_script": "setup.sh"`)
	if err := d.Setup.load(d.Image); !strings.Contains(fmt.Sprint(err), "setup.sh: there is no such file") {
		t.Errorf("got %v for a missing file", err)
	}
	for _, c := range [][2]string{
		{plain, ""},
		{"\ufeff#!/bin/sh\r\necho é\r\n", ""},
		{utf16(unicode.UseBOM), ""},
		{utf16(unicode.IgnoreBOM), "save it as UTF-8"},
		{"#\x00!\x00", "in UTF-8"},
		{"echo\n", "#!/bin/bash"},
		{"", "#!/bin/bash"},
		{plain + strings.Repeat("#", maxScript), "larger than 1 MiB"},
	} {
		writeScript(t, d, c[0])
		err := d.Setup.load(d.Image)
		if c[1] == "" && string(d.Setup.text) != plain || !strings.Contains(fmt.Sprint(err), c[1]) {
			t.Errorf("%.30q: got %q and %v, want the error %q", c[0], d.Setup.text, err, c[1])
		}
	}
	_, err := Parse([]byte(`{"project": "demo-project", "region": "europe-west1", "setup_script": "#!/bin/sh\nsecret"}`), "d.json")
	if text := fmt.Sprint(err); !strings.Contains(text, "path of a file") || strings.Contains(text, "secret") {
		t.Errorf("got %v for a script in place of its path", err)
	}
}

func TestGVisorIsRefusedOnlyWhereItCannotWork(t *testing.T) {
	for image, refused := range map[string]bool{
		defaultImage: false,
		"projects/debian-cloud/global/images/family/debian-12-arm64":            true,
		"projects/debian-cloud/global/images/debian-12-bookworm-v20260101":      true,
		"projects/ubuntu-os-cloud/global/images/family/ubuntu-minimal-2204-lts": true,
		"projects/ubuntu-os-cloud/global/images/family/ubuntu-2404-lts-amd64":   false,
		"projects/my-own-project/global/images/family/debian-12":                false,
	} {
		d := deployment(t, `, "gvisor": true, "setup_script": "setup.sh"`)
		writeScript(t, d, "#!/bin/sh\n")
		if err := d.Setup.load(image); err != nil {
			t.Errorf("%s with a script: %v", image, err)
		}
		if err := (&Setup{GVisor: true}).load(image); (err != nil) != refused {
			t.Errorf("%s: got %v, want refused %t", image, err, refused)
		}
	}
}

func TestOnlyTheMachinesOwnLastReportCounts(t *testing.T) {
	const failed = "r: ecs: setup 7 output 1: \x1b]0;title\a\nr: ecs: setup 7 failed: status 1\n"
	i := &Instance{Name: "m", id: 7}
	if got := failureIn(failed+failed, i).Error(); got != `the setup of m has failed: status 1`+"\n    "+`\x1b]0;title\a` {
		t.Errorf("got %q", got)
	}
	for _, console := range []string{"agent: no image ecs: setup 8 failed: x\n", failed + "r: ecs: setup 7 begins: again\n"} {
		if f := failureIn(console, i); f != nil {
			t.Errorf("%q: got %v", console, f)
		}
	}
}

func TestADryRunShowsTheSetupAndTheScriptStaysOutOfTheMetadata(t *testing.T) {
	c, d := roomyCloud(t), deployment(t, `, "gvisor": true, "setup_script": "setup.sh"`)
	writeScript(t, d, "#!/bin/sh\necho secret\n")
	_, err := c.manager(d).Create(t.Context(), packages(t, "1.0"), true)
	if said := c.output(); err != nil || !strings.Contains(said, "would run "+d.Setup.Script) ||
		!strings.Contains(said, "would install gVisor") {
		t.Errorf("got %v and\n%s", err, said)
	}
	c.create(d)
	for _, item := range c.Instances()[0].Metadata.Items {
		if strings.Contains(*item.Value, "echo secret") {
			t.Errorf("the metadata %s has the script", item.Key)
		}
	}
}

func TestAnUpgradeWarnsBeforeItRemovesGVisor(t *testing.T) {
	c, d := roomyCloud(t), deployment(t, `, "gvisor": true`)
	c.create(d)
	for _, keeps := range []bool{true, false} {
		d.Setup.GVisor = keeps
		err := c.manager(d).Upgrade(t.Context(), packages(t, "1.0"), nil, true)
		if said := c.output(); err != nil || strings.Contains(said, "no longer install gVisor") == keeps {
			t.Errorf("with gvisor %t: got %v and\n%s", keeps, err, said)
		}
	}
}

func TestASerialPortIsReadAgainUnlessThatIsForbidden(t *testing.T) {
	refusals := make(chan int, 1)
	c := newCloud(t, gcefake.Config{Machines: falseScripts{}, Fault: func(method string) (f gcefake.Fault) {
		if method == "compute.instances.getSerialPortOutput" && len(refusals) > 0 {
			f.Code = <-refusals
		}
		return f
	}})
	d := deployment(t, `, "setup_script": "setup.sh"`)
	writeScript(t, d, "#!/bin/false")
	c.create(d)
	one := []*Instance{instanceOf(c.Instances()[0])}
	for _, code := range []int{http.StatusServiceUnavailable, http.StatusForbidden} {
		refusals <- code
		seen := len(c.manager(d).SetupFailures(t.Context(), one)) > 0
		warned := strings.Contains(c.output(), "failed setups cannot be seen")
		if forbidden := code == http.StatusForbidden; seen == forbidden || warned != forbidden {
			t.Errorf("after status %d: got a failure %t and a warning %t", code, seen, warned)
		}
	}
}
