package oci

import (
	"encoding/json"
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"ecs/agent/runtime/mountinfo"
	"ecs/agent/runtime/overlaymount"
)

const sample = `{"later":1,"process":{"env":["ECS_INIT_NONCE=old"],"apparmorProfile":"docker-default"},"linux":{"later":18446744073709551615},
	"mounts":[{"destination":"/.ecs","type":"bind","source":"/old","options":["rbind","ro"]},{"destination":"/data","source":"/old","options":["rbind"]}]}`

func TestCopiesKeepUnknownMembersAndShareNothing(t *testing.T) {
	c, err := parseConfig([]byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	text, err := c.copyFor(&Container{dir: "/d/id"}, Init{Dir: "/new", Nonce: "new"})
	for _, want := range []string{`"later":1,`, "18446744073709551615", "docker-default", `"/ecs/id"`, `"/d/id/root"`, `"/new"`, "NONCE=new"} {
		if err != nil || !strings.Contains(string(text), want) || strings.Contains(string(text), "old") {
			t.Errorf("got %s, %v; want %s and nothing of the original's own", text, err, want)
		}
	}
}

func TestCopiesHaveAVersionThatEveryCrunAccepts(t *testing.T) {
	for engine, want := range map[string]string{"1.0.2-dev": "1.0.2", "1.2.0": "1.0.2", "1.3.0": "1.0.2", "2.0.0": "2.0.0"} {
		c, err := parseConfig([]byte(`{"ociVersion":"` + engine + `"}`))
		if err != nil {
			t.Fatal(err)
		}
		if text, err := c.copyFor(&Container{dir: "/d/id"}, Init{}); err != nil || !strings.Contains(string(text), `"ociVersion":"`+want+`"`) {
			t.Errorf("%s: got %s, %v; want version %s", engine, text, err, want)
		}
	}
}

func TestOnlyDirectoriesAreRecursivelyReadOnly(t *testing.T) {
	for source, want := range map[string]string{"reference.go": `["rbind","ro"]`, ".": `["rbind","rro"]`, "missing": `["rbind","rro"]`} {
		c, err := parseConfig([]byte(`{"mounts":[{"destination":"/a","source":"` + source + `","options":["rbind","rro"]}]}`))
		if err != nil {
			t.Fatal(err)
		}
		if got := string(c.mounts[0]["options"]); got != want {
			t.Errorf("%s: got %s, want %s", source, got, want)
		}
	}
}

func TestConfigurationsThatCantBeCopied(t *testing.T) {
	for _, text := range []string{
		`{"linux":{"cgroupsPath":"limited.slice:docker:1"}}`,
		`{"hooks":{"prestart":[{}]}}`, `{"process":{"selinuxLabel":"s0:c1,c2"}}`, `{"mounts":[{"destination":"/dev/shm","type":"bind"}]}`,
		`{"linux":{"namespaces":[{"type":"user"}]}}`, `{"linux":{"namespaces":[{"type":"network","path":"/run/n"}]}}`,
	} {
		if _, err := parseConfig([]byte(text)); !errors.As(err, new(Unsupported)) {
			t.Errorf("%s: got %v", text, err)
		}
	}
}

func TestLimitsAreThoseOfTheSystemCall(t *testing.T) {
	all, err := limitsOf(os.Getpid())
	for number, got := range all {
		var want unix.Rlimit
		if err := errors.Join(err, unix.Getrlimit(number, &want)); err != nil || got.Soft != want.Cur || got.Hard != want.Max {
			t.Errorf("got %v, %v; want %v", got, err, want)
		}
	}
}

func FuzzParseConfig(f *testing.F) {
	f.Add(sample)
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = parseLimits(text)
		overlaymount.LayersOf(mountinfo.Mount{Options: text}, "/driver")
		if c, err := parseConfig([]byte(text)); err == nil {
			_ = c.checkLimits(usual)
			if made, err := c.withLimits(usual).copyFor(&Container{dir: "/d/id"}, Init{}); err != nil || !json.Valid(made) {
				t.Errorf("got %s, %v", made, err)
			}
		}
	})
}
