package run

import (
	"errors"
	"slices"
	"strings"

	"ecs/proto/api"
)

// memberFlags are the flags of run that set the members of a request.
var memberFlags = map[string]string{
	"/image": "IMAGE", "/command": "COMMAND", "/entrypoint": "--entrypoint", "/env": "--env", "/secret_env": "--secret-env",
	"/workdir": "--workdir", "/user": "--user", "/files_tar": "--file", "/files_digest": "--key with --file", "/outputs": "--output", "/network": "--network",
	"/resources/cpu": "--cpus", "/resources/cpu_limit": "--cpus", "/resources/memory": "--memory", "/resources/pids": "--pids-limit", "/resources/shm": "--shm-size", "/resources/disk": "--disk",
	"/placement/constraints": "--constraint", "/isolation": "--isolation",
	"/ulimits": "--ulimit", "/cap_add": "--cap-add", "/capabilities": "--cap-add", "/labels": "--label", "/placement/zones": "--zone", "/priority": "--priority",
	"/timeouts/run": "--timeout", "/timeouts/queue": "--queue-timeout", "/timeouts/pull": "--pull-timeout", "/timeouts/total": "--total-timeout",
	"/timeouts/grace": "--stop-timeout", "/stop_signal": "--stop-signal", "/lease": "--lease", "/max_output": "--max-output",
	"/retry/infrastructure": "--retry", "/retry/program": "--retry-program", "/retry/on_exit_codes": "--retry-on", "/retry/backoff": "--backoff",
	"/pull": "--pull", "/registry_auth": "--registry-user",
}

// byFlags names the flags of a refused request instead of the members of its body. Other
// errors stay as they are.
func byFlags(err error) error {
	var p *api.Problem
	if !errors.As(err, &p) || len(p.Errors) == 0 {
		return err
	}
	var faults []string
	for _, f := range p.Errors {
		name := memberFlags[f.Pointer]
		if name == "" { // a value of a list, such as /env/0
			name = memberFlags[f.Pointer[:max(0, strings.LastIndexByte(f.Pointer, '/'))]]
		}
		if name == "" {
			return err
		}
		if text := name + ": " + f.Detail; !slices.Contains(faults, text) {
			faults = append(faults, text)
		}
	}
	return errors.New(strings.Join(faults, "\n"))
}
