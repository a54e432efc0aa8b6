package machines

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	gcefake "ecs/test/fake/gce"
	"ecs/test/harness/machine/container"
)

// scriptRunner does what Google's guest agent does with the start-up script: see
// https://cloud.google.com/compute/docs/instances/startup-scripts/linux. An empty answer, or
// none, means that the instance has no script.
const scriptRunner = `#!/bin/sh
script=$(mktemp)
trap 'rm "$script"' EXIT
curl --silent --show-error --fail --retry 20 --retry-connrefused --retry-delay 1 --header 'Metadata-Flavor: Google' --output "$script" \
	"http://$GCE_METADATA_HOST/computeMetadata/v1/instance/attributes/startup-script" || exit 0
chmod 700 "$script"
"$script" || echo "the start-up script ended with status $?"
`

// scriptUnit is what google-startup-scripts.service is like in Google's images.
const scriptUnit = `[Unit]
Description=Google Compute Engine Startup Scripts
Wants=network-online.target
After=network-online.target task-images.service
[Service]
Type=oneshot
ExecStart=/usr/bin/google_metadata_script_runner startup
SyslogIdentifier=google_metadata_script_runner
KillMode=process
[Install]
WantedBy=multi-user.target
`

// guestAgent has the machine answer at the addresses of its load balancers, which are the
// destination of the packets that it gets from them. So it also answers its own requests to
// such an address. See https://github.com/GoogleCloudPlatform/guest-agent, "Network".
const guestAgent = `#!/bin/sh
url=http://$GCE_METADATA_HOST/computeMetadata/v1/instance/network-interfaces/0/forwarded-ips/
etag=none
while :; do
	if ! list=$(curl --silent --fail --dump-header /run/guest-agent --header 'Metadata-Flavor: Google' "$url?recursive=true&wait_for_change=true&last_etag=$etag"); then
		sleep 1
		continue
	fi
	etag=$(sed -n 's/^[Ee][Tt]ag: *\([0-9a-f]*\).*/\1/p' /run/guest-agent)
	ip route flush table local proto 66
	for address in $(echo "$list" | tr -c '0-9.\n' ' '); do ip route add to local "$address/32" dev eth0 proto 66; done
done
`

const agentUnit = `[Unit]
Description=Google Compute Engine Guest Agent
After=network.target
[Service]
ExecStart=/usr/bin/google_guest_agent
[Install]
WantedBy=multi-user.target
`

// imagesUnit replaces the registry that the machine does not reach.
const imagesUnit = `[Unit]
Description=The images of tasks, once
ConditionPathExists=/var/lib/task-images.tar
Requires=docker.service
After=docker.service
[Service]
Type=oneshot
ExecStart=/usr/bin/docker load --input /var/lib/task-images.tar
ExecStart=/bin/rm /var/lib/task-images.tar
`

// imagesSetting lets the agent run the images of imagesUnit.
const imagesSetting = "[Service]\nEnvironment=ECS_AGENT_LOCAL_IMAGES=allow\n"

func environment(metadata, endpoint string) map[string]string {
	return map[string]string{"GCE_METADATA_HOST": metadata, "ECS_GOOGLE_ENDPOINT": endpoint}
}

// guestFiles are what Google's images have and Debian's do not, and the two variables for all
// services and for all who log in.
func guestFiles(metadata, endpoint string, images []byte) []container.File {
	var services, logins strings.Builder
	services.WriteString("[Manager]\nDefaultEnvironment=")
	for _, name := range slices.Sorted(maps.Keys(environment(metadata, endpoint))) {
		value := environment(metadata, endpoint)[name]
		fmt.Fprintf(&services, "%s=%s ", name, value)
		fmt.Fprintf(&logins, "%s=%s\n", name, value)
	}
	file := func(path string, mode int64, text string) container.File {
		return container.File{Path: path, Mode: mode, Text: []byte(text)}
	}
	files := []container.File{
		file("/etc/systemd/system.conf.d/google.conf", 0o644, services.String()+"\n"),
		file("/etc/environment", 0o644, logins.String()),
		file("/usr/bin/google_metadata_script_runner", 0o755, scriptRunner),
		file("/etc/systemd/system/google-startup-scripts.service", 0o644, scriptUnit),
		{Path: "/etc/systemd/system/multi-user.target.wants/google-startup-scripts.service", Link: "/etc/systemd/system/google-startup-scripts.service"},
		file("/usr/bin/google_guest_agent", 0o755, guestAgent),
		file("/etc/systemd/system/google-guest-agent.service", 0o644, agentUnit),
		{Path: "/etc/systemd/system/multi-user.target.wants/google-guest-agent.service", Link: "/etc/systemd/system/google-guest-agent.service"},
		file("/etc/dpkg/dpkg.cfg.d/quick", 0o644, "force-unsafe-io\n"), // disks need not survive a power cut
		file("/etc/apt/sources.list", 0o644, container.Mirror),         // no other is within reach
	}
	if images != nil {
		files = append(files, file("/etc/systemd/system/ecs-agent.service.d/images.conf", 0o644, imagesSetting))
		files = append(files, file("/etc/systemd/system/task-images.service", 0o644, imagesUnit), container.File{Path: "/var/lib/task-images.tar", Mode: 0o600, Text: images},
			container.File{Path: "/etc/systemd/system/multi-user.target.wants/task-images.service", Link: "/etc/systemd/system/task-images.service"})
	}
	return files
}

// What a machine has, but its tasks do not get.
const (
	kernelPermille   = 27 // of the memory, which MemTotal leaves out
	reservedMilliCPU = 100
	reservedMiB      = 256 // with reservedMilliCPU, the default of the agent's setting reserve
)

// sizeFiles make the agent offer what it would measure on a machine of this type. They use the agent's settings,
// because a container has the host's memory, and no more CPUs than the host. An unknown type has the host's size.
func sizeFiles(machineType string) []container.File {
	cpus, memoryMiB := gcefake.MachineSize(machineType)
	if cpus == 0 {
		return nil
	}
	milliCPU := cpus*1000 - reservedMilliCPU
	memoryMiB -= memoryMiB*kernelPermille/1000 + reservedMiB
	text := fmt.Sprintf("[Service]\nEnvironment=ECS_AGENT_CPUS=%g ECS_AGENT_MEMORY=%dMiB\n", float64(milliCPU)/1000, memoryMiB)
	return []container.File{{Path: "/etc/systemd/system/ecs-agent.service.d/size.conf", Mode: 0o644, Text: []byte(text)}}
}

// engineSettings returns the daemon.json that the start-up script would write on Google's images, which unlike ours
// have no Docker Engine yet. It leaves out the registry's mirror, which machines must not try to reach.
func engineSettings(attributes map[string]string) (container.File, error) {
	settings := map[string]any{}
	if err := json.Unmarshal([]byte(cmp.Or(attributes["ecs-docker-settings"], "{}")), &settings); err != nil {
		return container.File{}, fmt.Errorf("read the settings of Docker Engine: %w", err)
	}
	delete(settings, "registry-mirrors")
	text, err := json.Marshal(settings)
	return container.File{Path: "/etc/docker/daemon.json", Mode: 0o644, Text: text}, err
}
