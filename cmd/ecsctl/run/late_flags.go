package run

import (
	"path"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/internal/cli"
)

// peculiarFlags are the flags that few programs have. Others, such as --output, get a warning only in the place of
// the program.
const peculiarFlags = `schedule time-zone overlap webhook detach secret-env allow-host network memory cpus disk shm-size
	pids-limit cap-add allow-setuid isolation constraint public-port retry-program retry-on at-most-once queue-timeout
	pull-timeout total-timeout stop-timeout max-output max-outputs create-outputs with-registry-auth registry-user
	gpus allow-oom-kills all-attempts`

// WarnOfLateFlag warns of the first flag of ecsctl that stands after the image, where it belongs to the program.
func WarnOfLateFlag(console *cli.Console, flags *pflag.FlagSet) {
	if flags.ArgsLenAtDash() == 0 {
		return
	}
	for i, word := range flags.Args()[1:] {
		if word == "--" || slices.Contains([]string{"ecsctl", "docker", "podman"}, path.Base(word)) {
			return
		}
		flag, _, _ := strings.Cut(word, "=")
		name, isLong := strings.CutPrefix(flag, "--")
		if f := flags.Lookup(name); !isLong || f == nil || f.Changed || name == "help" {
			continue
		}
		if i == 0 || slices.Contains(strings.Fields(peculiarFlags), name) {
			console.Say("warning: %s stands after the image, so the program gets it: move it before the image if it is "+
				"meant for ecsctl, or write -- before the image to turn this warning off", flag)
			return
		}
	}
}
