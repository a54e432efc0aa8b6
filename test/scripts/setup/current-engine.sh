#!/usr/bin/env bash
# current-engine.sh up DIR [--installed] [--buildx] [--gvisor] [DOCKERD-FLAG...]
#     starts a current Docker Engine with the containerd image store, in a network
#     namespace of its own beside the installed engine: on Debian that of testing,
#     elsewhere a second one of the installed version. All its state is in DIR, a
#     new directory with a short path. Flags go to dockerd, for example
#     --dns=192.0.2.1. --installed starts the installed version with the image
#     store that is its default. --buildx lets docker build with BuildKit if
#     DOCKER_CONFIG is DIR/client. --gvisor gives it the runtime runsc. It prints two lines:
#
#         DOCKER_HOST=unix:///tmp/e/docker.sock
#         /tmp/e/enter
#
#     The second is a command prefix: /tmp/e/enter docker info, for example, runs
#     in that namespace and with that engine.
# current-engine.sh down DIR
#     ends whatever runs in the namespace and removes all of it, also after the
#     engine or an earlier call was killed.
#
# The programs stay in bin/engine and are downloaded again after a day.
set -euo pipefail
cd "$(dirname "$0")"
. ./lib.sh
root=$(cd ../../.. && pwd)
programs=$root/bin/engine

usage() { stop "usage: $0 up DIR [--installed] [--buildx] [--gvisor] [DOCKERD-FLAG...] | down DIR"; }

# mirror is the one that this machine gets its own release of Debian from; Ubuntu
# has none.
mirror() { command -v apt-get >/dev/null && apt-get indextargets --format '$(REPO_URI)' | grep -m 1 '/debian/*$'; }

# download leaves out runc: testing's needs a newer libc than Debian 12 has. gVisor is
# that of Debian 13, because testing's build (20240729.0-7+b1) panics when a program waits.
download() {
	local apt package release
	mkdir -p "$1"/{lists/partial,archives/partial,root}
	for release in testing trixie; do
		echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $(mirror) $release main"
	done >"$1/sources.list"
	apt=(apt-get -qq -o Dir::Etc::sourcelist="$1/sources.list" -o Dir::Etc::sourceparts=/dev/null
		-o Dir::State::lists="$1/lists" -o Dir::State::status=/dev/null -o Dir::Cache="$1"
		-o Acquire::Languages=none -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false
		-o APT::Sandbox::User=root)
	"${apt[@]}" update >&2 || return 1
	(cd "$1" && "${apt[@]}" download docker.io docker-cli docker-buildx containerd runsc/trixie >&2) || return 1
	for package in "$1"/*.deb; do dpkg-deb -x "$package" "$1/root" || return 1; done
	mkdir "$1/programs"
	mv "$1"/root/usr/{bin/{containerd,containerd-shim-runc-v2,ctr,docker,runsc},sbin/{dockerd,docker-proxy},libexec/docker/cli-plugins/docker-buildx} "$1/programs"
}

# fetch [PROGRAM] downloads the programs if they are old, or if that one is missing.
fetch() {
	local new
	mkdir -p "$root/bin"
	exec {lock}>"$programs.lock"
	flock "$lock"
	if [ ! -e "$programs/${1:-runsc}" ] || [ -z "$(find "$programs" -maxdepth 0 -mtime -1 2>/dev/null)" ]; then
		new=$(mktemp -d "$programs.XXXX")
		say "Downloading the current Docker Engine from Debian testing"
		if download "$new"; then
			rm -rf "$programs"
			mv "$new/programs" "$programs"
			touch "$programs"
		elif [ -e "$programs" ]; then
			say "That failed; the one that was downloaded before is used."
		else
			rm -rf "$new"
			stop "Docker Engine can't be downloaded from Debian testing, for the reason above; check with: apt-get update"
		fi
		rm -rf "$new"
	fi
	exec {lock}>&-
}

# newest puts an engine into PATH that has the containerd image store. Where there
# is no Debian testing that is the installed one, if it is new enough.
newest() {
	local version
	if mirror >/dev/null; then
		fetch
		PATH=$programs:$PATH
		return
	fi
	version=$(dockerd --version | sed 's/^Docker version \([0-9]*\).*/\1/')
	[ "$version" -ge 24 ] || stop "Docker Engine $version has no containerd image store, and only Debian's mirrors offer another here; install Docker Engine 24 or newer"
}

# find_gvisor prints the path of runsc. That of Debian 12 is too old.
find_gvisor() {
	if mirror >/dev/null; then
		fetch
		echo "$programs/runsc"
	else
		./tools.sh runsc
		command -v runsc
	fi
}

# link_buildx does nothing where there is no Debian testing: the installed docker has its own plugin there.
link_buildx() {
	mkdir -p "$dir/client/cli-plugins"
	if mirror >/dev/null; then
		fetch docker-buildx
		ln -s "$programs/docker-buildx" "$dir/client/cli-plugins"
	fi
}

up() {
	local buildx='' installed='' settings='{"features": {"containerd-snapshotter": true}}' runsc='' deadline
	if [ "${1:-}" = --installed ]; then installed=yes settings='{}' && shift; fi
	if [ "${1:-}" = --buildx ]; then buildx=yes && shift; fi
	if [ "${1:-}" = --gvisor ]; then
		runsc=$(find_gvisor)
		shift
	fi
	[ "$(id -u)" = 0 ] || stop "Only root can start a second Docker Engine; run: sudo $0 up $dir"
	[ ${#dir} -le 60 ] || stop "$dir is too long for the path of a unix socket; name one with at most 60 characters"
	if [ -n "$(ls -A "$dir" 2>/dev/null)" ]; then stop "$dir is not empty; run: $0 down $dir"; fi
	./tools.sh ip
	if [ -z "$installed" ]; then newest; fi
	mkdir -p "$dir"
	trap 'down' EXIT

	touch "$dir/net"
	unshare --net="$dir/net" ip link set lo up
	if [ -n "$buildx" ]; then link_buildx; fi
	cat >"$dir/enter" <<-END
		#!/bin/sh
		PATH='$PATH' DOCKER_HOST=unix://$dir/docker.sock exec nsenter --net=$dir/net "\$@"
	END
	chmod +x "$dir/enter"
	echo "$settings" >"$dir/daemon.json"
	# docs/operate/runtimes.md says why Debian's version needs --network=host.
	if [ -n "$runsc" ]; then "$runsc" install --config_file "$dir/daemon.json" -- --host-uds=open --overlay2=none --network=host >&2; fi
	# What nobody needs here would write outside of DIR.
	cat >"$dir/containerd.toml" <<-END
		version = 2
		disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt", "io.containerd.nri.v1.nri"]
	END
	serve "$dir/enter" containerd --config "$dir/containerd.toml" --address "$dir/containerd.sock" \
		--root "$dir/images" --state "$dir/tasks" >"$dir/containerd.log" 2>&1 </dev/null &
	disown
	serve "$dir/enter" dockerd --config-file "$dir/daemon.json" --containerd "$dir/containerd.sock" \
		--host "unix://$dir/docker.sock" --pidfile "$dir/docker.pid" --data-root "$dir/lib" --exec-root "$dir/run" "$@" \
		>"$dir/dockerd.log" 2>&1 </dev/null &
	disown
	deadline=$((SECONDS + 60))
	until timeout 15 "$dir/enter" docker version >/dev/null 2>&1; do
		if [ $SECONDS -ge $deadline ] || ! kill -0 $! 2>/dev/null; then
			tail -n 5 "$dir/containerd.log" "$dir/dockerd.log" >&2
			stop "The second Docker Engine does not start; its last messages are above."
		fi
		sleep 0.2
	done
	trap - EXIT
	say "Docker Engine $("$dir/enter" docker info --format '{{.ServerVersion}} responds, with the image store {{.Driver}}.')"
	printf '%s\n' "DOCKER_HOST=unix://$dir/docker.sock" "$dir/enter"
}

# containers: the ids of the engine's containers, and of those that agents have started directly.
containers() { { ls "$dir/lib/containers"; find "$dir"/*/ecs-direct@* -mindepth 1 -maxdepth 1 ! -name '.*' -printf '%f\n'; } 2>/dev/null || true; }

# members: the processes in the namespace, the shims of the engine, and what runs
# in its containers.
members() {
	local namespace ids
	namespace=$(stat -L -c %d:%i "$dir/net" 2>/dev/null) || true
	ids=$(containers)
	{
		stat -L -c '%d:%i %n' /proc/[0-9]*/ns/net | sed -n "s/^${namespace:-none} //p"
		grep -lzxF "$dir/containerd.sock" /proc/[0-9]*/cmdline
		grep -lF "${ids:-no container}" /proc/[0-9]*/cgroup || true
	} 2>/dev/null | cut -d / -f 3 | sort -u
}

# down asks the engine nothing: it does the same whether one lives or not.
down() {
	local pids sockets id
	[ -e "$dir" ] || return 0
	[ -e "$dir/enter" ] || [ -e "$dir/net" ] || stop "$dir is not the directory of an engine that $0 has started"
	for id in $(containers); do # With cgroup v1, not even SIGKILL ends a paused container.
		find /sys/fs/cgroup/freezer -path "*$id*/freezer.state" -exec sh -c 'echo THAWED >"$1"' sh {} \; 2>/dev/null || true
	done
	pids=$(members)
	while [ -n "$pids" ]; do
		if [ $SECONDS -ge 60 ]; then stop "These processes do not end: $(xargs <<<"$pids")"; fi
		xargs kill -9 <<<"$pids" 2>/dev/null || true
		sleep 0.1
		pids=$(members)
	done
	# A shim's socket is outside, at a path that is written here.
	sockets=$(grep -rhoE '/run/containerd/s/[0-9a-f]+' "$dir/tasks" --include=address --include=bootstrap.json 2>/dev/null) || true
	for id in $(containers); do
		find /sys/fs/cgroup -depth -type d -path "*$id*" -exec rmdir {} + 2>/dev/null || true
	done
	awk -v dir="$dir/" 'index($5, dir) == 1 { print $5 }' /proc/self/mountinfo | tac | xargs -r umount -l
	rm -rf --one-file-system "$dir" $sockets
}

command=${1:-} dir=$(realpath -m "${2:-/}")
[ "$dir" != / ] || usage
shift 2
case $command in
up) up "$@" ;;
down) down ;;
*) usage ;;
esac
