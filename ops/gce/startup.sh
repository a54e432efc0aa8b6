#!/bin/bash
# The start-up script of the instances of a cluster. It runs at each boot, as root. It
# runs the operator's setup script, installs the packages of ECS from the cluster's bucket and
# sets up gVisor, each once, and then has this machine join the cluster.
# `journalctl -t google_metadata_script_runner` and the instance's serial port have its messages.
#
# GCE_METADATA_HOST and ECS_GOOGLE_ENDPOINT replace the metadata server and the Google APIs.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive
metadata=http://${GCE_METADATA_HOST:-metadata.google.internal}/computeMetadata/v1/instance
storage=${ECS_GOOGLE_ENDPOINT:-https://storage.googleapis.com}/storage/v1
installed=/var/lib/ecs/installed-packages # what this script has installed
log=/var/log/ecs-setup.log                # the output of the last step of the setup
limit=600                                 # seconds for each step of the setup; see setupLimit
setup=                                    # a folder for its progress, while the setup is unfinished

say() { echo "ecs: $*" >&2; }

# fail REASON: keeps this machine out of the cluster. failureIn in setupfailure.go reads the report
# from the serial port, which keeps only its last lines. Google's runner ends at a very long line.
fail() {
	while :; do
		tail -c 8000 "$log" | tr '\r' '\n' | grep -a . | tail -n 20 | cut -b -300 | grep -an '' |
			sed "s/:/: /; s/^/ecs: setup $id output /" >&2 || :
		say "setup $id failed: $1"
		sleep 300
	done
}

# again WHAT COMMAND...: repeats a command until it succeeds. A new account's permissions
# take up to some minutes to be effective, and a package mirror may be unreachable. A setup
# script may also have broken the command for good, so the setup gives up at last.
again() {
	local what=$1 tries=0 end=$((SECONDS + limit))
	shift
	until "$@"; do
		if [ -n "$setup" ] && [ $SECONDS -ge $end ]; then
			"$@" >"$log" 2>&1 || fail "can't $what"
			return
		fi
		if [ $((tries++ % 12)) = 0 ]; then say "can't $what yet; trying again every 5 seconds"; fi
		sleep 5
	done
}

from_metadata() { curl --silent --show-error --fail --max-time 10 --header 'Metadata-Flavor: Google' "$metadata/$1"; }

# download OBJECT FILE: the token is not an argument, because all users see those.
download() {
	from_metadata service-accounts/default/token |
		sed -n 's/.*"access_token" *: *"\([^"]*\)".*/Authorization: Bearer \1/p' |
		curl --silent --show-error --fail --location --header @- --output "$2" "$storage/b/$bucket/o/${1//\//%2F}?alt=media"
}

apt() { apt-get --quiet --yes -o DPkg::Lock::Timeout=600 "$@"; }

# install PACKAGE...: also after a boot that ended in the middle of it. The agent recommends crun, and
# an image may have turned recommendations off.
install() { dpkg --configure -a && apt update && apt install --install-recommends "$@"; }

# logind may delay a reboot that was asked for.
rebooting() {
	local logind=(org.freedesktop.login1 /org/freedesktop/login1 org.freedesktop.login1.Manager)
	[ "$(systemctl is-system-running)" = stopping ] ||
		[ "$(busctl get-property "${logind[@]}" PreparingForShutdown)" = 'b true' ]
} 2>/dev/null

# run_script: a script that reboots the machine runs again afterwards. Its output goes to a file, because
# Google's runner would wait for each background process that has its pipe.
run_script() {
	local status=0 began
	again "download the setup script" download "$script" "$setup/script"
	chmod 700 "$setup/script"
	echo >>"$setup/reboots"
	[ "$(wc -l <"$setup/reboots")" -le 4 ] ||
		fail "the script has rebooted the machine 4 times: it must skip the steps that are done"
	began=$SECONDS
	HOME=/root ECS_ROLE=$role timeout --kill-after 10 $limit "$setup/script" </dev/null >"$log" 2>&1 || status=$?
	if rebooting; then exit; fi
	rm "$setup/reboots"
	[ $((SECONDS - began)) -lt $limit ] || fail "the script has not ended within $limit seconds"
	[ $status = 0 ] || fail "the script has ended with exit status $status"
	touch "$setup/script-done"
	sync
}

# try_gvisor: docs/operate/runtimes.md explains the flags. A script or an image may have registered others.
try_gvisor() {
	grep -qs host-uds /etc/docker/daemon.json || runsc install -- --host-uds=open --overlay2=none --network=host || return
	systemctl reload docker && tar -C /usr/bin -c ecsctl | docker import - ecs-gvisor-check >/dev/null || return
	for _ in {1..10}; do # the reload takes effect a moment later
		if docker info --format '{{json .Runtimes}}' | grep -q host-uds; then break; fi
		sleep 1
	done
	timeout 120 docker run --rm --runtime runsc ecs-gvisor-check /ecsctl version && docker rmi ecs-gvisor-check
}

set_up_gvisor() {
	local wanted='runsc (>= 0.0~20230807)' # that of Debian 12 is too old, and Ubuntu 22.04 has none
	local remedy='use Debian 13, or install a current runsc in the setup script'
	if ! command -v runsc >/dev/null; then
		apt satisfy --simulate "$wanted" >"$log" 2>&1 || fail "the image offers no runsc that works with ECS: $remedy"
		again "install gVisor" apt satisfy "$wanted"
	fi
	try_gvisor >"$log" 2>&1 || fail "gVisor does not work: $remedy"
}

if ! command -v curl >/dev/null; then again "install curl" install curl ca-certificates; fi

packages=$(again "read the metadata" from_metadata attributes/ecs-packages)
role=$(again "read the metadata" from_metadata attributes/ecs-role)
script=$(again "read the metadata" from_metadata attributes/ecs-setup-script)
gvisor=$(again "read the metadata" from_metadata attributes/ecs-gvisor)
id=$(again "read the metadata" from_metadata id)
bucket=${packages%%/*}

# An image that brings its own Docker Engine or settings for it keeps them. The setup script may add to these.
if ! command -v dockerd >/dev/null && [ ! -s /etc/docker/daemon.json ]; then
	mkdir -p /etc/docker
	again "read the metadata" from_metadata attributes/ecs-docker-settings >/etc/docker/daemon.json
fi

# A finished setup never runs again, so it cannot keep a member out after a reboot. The folder has the
# instance's id, because an image may have been made from the disk of another one. It is outside
# /var/lib/ecs, where the script may mount a disk.
if [[ ($script != none || $gvisor = true) && ! -e /var/lib/ecs-setup/$id/done ]]; then
	setup=/var/lib/ecs-setup/$id
	mkdir -p "$setup"
	(umask 077 && : >>"$log")
	say "setup $id begins: its output is in $log"
	if [ "$script" != none ] && [ ! -e "$setup/script-done" ]; then run_script; fi
fi

if [ "$(cat "$installed" 2>/dev/null)" != "$packages" ]; then
	names=(ecsctl ecs-agent)
	if [ "$role" = control ]; then names+=(ecs-control); fi
	folder=$(mktemp -d)
	chmod 755 "$folder" # apt reads the packages as another user
	files=()
	for name in "${names[@]}"; do
		file=$folder/$name.deb
		say "downloading $name from gs://$packages"
		again "download $name" download "${packages#*/}/${name}_$(dpkg --print-architecture).deb" "$file"
		files+=("$file")
	done
	say "installing ${names[*]}"
	again "install the packages" install "${files[@]}"
	rm -r "$folder"
	mkdir -p "${installed%/*}"
	echo "$packages" >"$installed"
fi

if [ -n "$setup" ]; then
	if ! timeout 120 systemctl start docker >"$log" 2>&1; then
		journalctl --identifier dockerd --output cat --lines 20 >>"$log" || :
		fail "Docker Engine does not start"
	fi
	if [ "$gvisor" = true ]; then set_up_gvisor; fi
	touch "$setup/done"
	sync
	say "setup $id is done"
fi

say "joining the cluster as $role"
until ecsctl dep join; do
	say "this machine has not joined yet; trying again in 10 seconds"
	sleep 10
done
say "this machine is ready"
