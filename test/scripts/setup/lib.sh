# Shared by the scripts beside it; sourced, not run.
# shellcheck shell=bash

# An ordinary user of Debian has no such PATH, and keeps it with: sudo env "PATH=$PATH"
PATH=$PATH:/usr/sbin:/sbin

say() { printf '%s\n' "$*" >&2; }

# stop LINE: one line that says what to do, and the exit status for "the
# machine is not ready", which is not that of a failed test.
stop() {
	say "$*"
	exit 2
}

is_debian() { [ -r /etc/debian_version ] && command -v apt-get >/dev/null; }

may_install() { [ "$(id -u)" = 0 ] && is_debian && [ "${ECS_INSTALL_DOCKER:-}" != no ]; }

# remote_engine: DOCKER_HOST names another engine than the one that this machine's packages start.
remote_engine() { [[ ! ${DOCKER_HOST:-} =~ ^(unix://(/var)?/run/docker\.sock)?$ ]]; }

# quietly COMMAND... prints the command's output only if it fails.
quietly() {
	local said
	if said=$("$@" 2>&1 </dev/null); then return; fi
	say "$said"
	return 1
}

# apt_get ARGUMENT... asks no question, because nobody would see it. It keeps changed configuration files.
apt_get() {
	DEBIAN_FRONTEND=noninteractive quietly apt-get -q -y -o DPkg::Lock::Timeout=300 \
		-o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}

# refresh fetches the package lists, of which a fresh machine has none.
refresh() { apt_get update || stop "apt-get could not fetch the package lists, for the reason above. To try again, run: apt-get update"; }

# serve COMMAND... becomes a daemon that outlives the script: it holds none of the
# files that are open here, or who reads a caller's output would never see its end.
serve() {
	local fd
	for fd in "/proc/$BASHPID/fd"/*; do
		fd=${fd##*/}
		if [ "$fd" -gt 2 ]; then { exec {fd}>&-; } 2>/dev/null; fi
	done
	exec setsid "$@"
}
