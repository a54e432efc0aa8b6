package api

import (
	"strings"

	"ecs/control/api/codec/strictjson"
)

// guesses are names of Docker, Kubernetes, Nomad and API v1 for what a task request calls
// otherwise, in lower case without _ and -.
var guesses = map[string]string{
	"cmd": meant("command"), "args": meant("command"), "arguments": meant("command"), "script": meant("command"),
	"dockerimage": meant("image"), "imagename": meant("image"), "container": meant("image"), "tag": `write the tag behind the image: "image":"name:tag"`,
	"environment": meant("env"), "envs": meant("env"), "envvars": meant("env"), "variables": meant("env"), "secrets": meant("secret_env"),
	"workingdir": meant("workdir"), "cwd": meant("workdir"), "dir": meant("workdir"), "runasuser": meant("user"),
	"cpu": inside("resources", "cpu"), "cpus": inside("resources", "cpu"), "memory": inside("resources", "memory"), "mem": inside("resources", "memory"),
	"pids": inside("resources", "pids"), "limits": meant("resources"),
	"timeout": inside("timeouts", "run"), "grace": inside("timeouts", "grace"), "stoptimeout": inside("timeouts", "grace"),
	"killtimeout": inside("timeouts", "grace"), "terminationgraceperiodseconds": inside("timeouts", "grace"), "killsignal": meant("stop_signal"),
	"signal": meant("stop_signal"), "ttl": meant("retention"), "retries": inside("retry", "program"),
	"creds": meant("registry_auth"), "credentials": meant("registry_auth"), "zones": inside("placement", "zones"), "zone": inside("placement", "zones"),
	"pullpolicy": meant("pull"), "imagepullpolicy": meant("pull"), "forcepull": `did you mean "pull":"always"?`,
	"input": meant("stdin"), "name": `give the task a label instead: "labels":{"name":...}`, "tags": meant("labels"), "metadata": meant("labels"),
	"volumes": "a task has no volumes: send files with files, and get them back with outputs",
	"mounts":  "a task has no volumes: send files with files, and get them back with outputs",
	"ports":   "a task can't be reached from outside; with \"network\":\"egress\" it can connect to others",
}

func meant(name string) string { return `did you mean "` + name + `"?` }

func inside(object, name string) string {
	return `did you mean "` + object + `":{"` + name + `":...}?`
}

// variables reads a list of KEY=value. Other services take an object, whose fault shows how
// to write it here.
func variables(o *strictjson.Fields, name string) []string {
	if v := o.Take(name); v != nil && v.Kind == strictjson.Object {
		example := "KEY"
		if len(v.Members) > 0 && !strings.Contains(v.Members[0].Name, "=") {
			example = v.Members[0].Name
		}
		o.Faults.Add(v.Pointer, "", `must be an array, not an object; did you mean ["%s=..."]?`, example)
		return nil
	}
	return o.Texts(name)
}
