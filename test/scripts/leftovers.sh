# Finds and removes what tests leave behind; sourced by test/scripts/run, whose directory is $own.
# shellcheck shell=bash disable=SC2034,SC2154

# The firewall rules with the comment of ECS; only root can list them.
rules() {
	local program
	if [ "$(id -u)" != 0 ]; then return; fi
	for program in iptables ip6tables; do
		if command -v $program >/dev/null; then
			$program -w 5 -S 2>/dev/null | tr -d '"' | sed -n "/ --comment ecs\.cluster=/s/^-A /rule $program /p" || true
		fi
	done
}

# The containers, networks, firewall rules and images of ECS, one per line.
ours() {
	docker ps -a --no-trunc --filter label=ecs.cluster --format 'container {{.ID}} {{.Label "ecs.cluster"}}'
	docker network ls --no-trunc --filter label=ecs.cluster --format 'network {{.ID}} {{.Label "ecs.cluster"}}'
	rules
	docker images -a --no-trunc --format '{{.Repository}} {{.Tag}} {{.ID}}' |
		awk '$1 ~ /^(ecs-(test|demo|images-test)|(127\.0\.0\.1|localhost):[0-9][0-9][0-9][0-9][0-9]\/)/ { print "image", ($2 == "<none>" ? $3 : $1 ":" $2) }'
	# The empty image of a probe has no name. It stays if its agent is stopped during the import.
	docker images -q --no-trunc --filter label=ecs.cluster --filter dangling=true | sed 's/^/image /'
}

# The other clusters on this machine, for example a demo. They are not changed.
other_clusters() {
	local dir config
	echo none
	for dir in /proc/[0-9]*; do
		config=$(tr '\0' '\n' 2>/dev/null <"$dir/cmdline" | awk 'last == "--config"; { last = $0 }')
		case $config in
		"" | "$own"/*) ;;
		*) sed -n 's/.*"cluster": "\(.*\)".*/\1/p' "$(dirname "$(dirname "$config")")/cluster.json" 2>/dev/null ;;
		esac
	done
}

# added: what the tests have added to the engine. While other tests run, or a cluster whose
# name is unknown, that cannot be told, and nothing counts.
added() {
	if others_at_work; then return; fi
	ours | grep -vxFf "$own/before" | grep -vF "$(other_clusters)"
}

remove() {
	local kind id rest
	while read -r kind id rest; do
		case $kind in
		container) docker rm -fv "$id" ;;
		network) docker network rm "$id" ;;
		rule) xargs "$id" -w 5 -D <<<"$rest" ;; # each word is an argument
		image) docker rmi -f "$id" ;;
		esac
	done >/dev/null 2>&1
}

# Docker Engine 20.10 can lose count of a network's endpoints. It then refuses to remove the empty network
# with these words, until it is restarted (moby/moby issue 42119).
refusal='has active endpoints'

added_networks() { added | awk '$1 == "network" { print $2 }'; }

is_empty() { [ "$(docker network inspect --format '{{len .Containers}}' "$1")" = 0 ]; }

# stuck_networks prints the ids of the added networks that the engine does not remove although they are empty.
stuck_networks() {
	local id
	for id in $(added_networks); do
		if is_empty "$id" && [[ $(docker network rm "$id" 2>&1) == *"$refusal"* ]]; then echo "$id"; fi
	done
}

# remove_stuck ID... restarts the engine for that, unless it may be running somebody's containers.
remove_stuck() {
	if [ ! -e "$own/started" ]; then
		say "Docker Engine refuses to remove an empty network of the tests. After its next restart, run: docker network rm $*"
		return
	fi
	say "Docker Engine refuses to remove an empty network of the tests, so it is restarted."
	test/scripts/setup/engine.sh down "$own/started"
	test/scripts/setup/engine.sh up "$own/started" && docker network rm "$@" >/dev/null
}

# processes RUN: the processes that the tests of a run have started. Their command line has
# the run's directory, and so has their TMPDIR or their program. Somebody who reads a log
# there is not among them.
processes() {
	local dir
	for dir in /proc/[0-9]*; do
		if ! grep -qszF "$1/t/" "$dir/cmdline"; then continue; fi
		if grep -qszxF "TMPDIR=$1/t" "$dir/environ" || [[ $(readlink "$dir/exe") == "$1"/* ]]; then echo "${dir#/proc/}"; fi
	done
}

# end_process PID kills it, and waits until it has ended.
end_process() {
	kill -9 "$1" 2>/dev/null || return 0
	while grep -qsz . "/proc/$1/cmdline"; do sleep 0.1; done
}

# end_engines RUN removes the engines of the run and of its interrupted tests, together with their containers.
end_engines() {
	local enter
	test/scripts/setup/current-engine.sh down "$1/engine"
	for enter in "$1"/t/*/{,e/,d/e/}enter; do
		if [ -e "$enter" ]; then test/scripts/setup/current-engine.sh down "${enter%/enter}"; fi
	done
}

# remove_run RUN removes its directory, and what an interrupted test has mounted there.
remove_run() {
	awk -v dir="$1/" 'index($5, dir) == 1 { print $5 }' /proc/self/mountinfo | tac | xargs -r umount -l
	rm -rf --one-file-system "$1"
}

# others_at_work: whether other tests are running, or a daemon whose cluster is not in a
# dev cluster's directory, so that its name is unknown.
others_at_work() {
	local dir program config
	for dir in /proc/[0-9]*; do
		{ read -rd '' program <"$dir/cmdline"; } 2>/dev/null || continue
		case $program in
		"$own"/sim/*) ;; # the simulations of this run use no engine
		*.test) return 0 ;;
		ecs-agent | */ecs-agent)
			config=$(tr '\0' '\n' 2>/dev/null <"$dir/cmdline" | awk 'last == "--config"; { last = $0 }')
			if [ ! -e "$(dirname "$(dirname "${config:-/-/-}")")/cluster.json" ]; then return 0; fi
			;;
		esac
	done
	return 1
}

# Names of dev clusters and of clusters of tests.
test_names='[ =](dev-[0-9a-f]{8}|[0-9a-f]{5,20}|restart|images-test)( |$)'

# clear_killed_runs removes the processes and files of runs that were killed.
clear_killed_runs() {
	local run pid
	for run in /tmp/ecst.????; do
		if [ -L "$run" ] || [ ! -O "$run" ]; then continue; fi
		pid=$(cat "$run/pid" 2>/dev/null) || continue
		if grep -qsF test/scripts/run "/proc/$pid/cmdline"; then continue; fi
		end_engines "$run"
		for pid in $(processes "$run") $(processes "$run/sim"); do end_process "$pid"; done
		remove_run "$run"
	done
}

# clear_orphans removes what killed runs have left in the engine. Otherwise it would be
# treated as existing before, and accumulate. Objects of running clusters are kept, and all
# objects if the running clusters are unknown.
clear_orphans() {
	local orphans
	if others_at_work; then return; fi
	orphans=$(ours | grep -v '^image ' | grep -E "$test_names" | grep -vF "$(other_clusters)") || return 0
	printf 'Removing what an earlier run left:\n%s\n' "$orphans" >&2
	{ grep '^container ' <<<"$orphans" | remove; grep -v '^container ' <<<"$orphans" | remove; } || true
}

cgroup_mounts() { grep ' /sys/fs/cgroup' /proc/self/mounts || true; }

# parent_cgroups: the cgroups below which agents and tests make their own. They outlive both.
parent_cgroups() { find /sys/fs/cgroup -maxdepth 2 -type d \( -name ecs -o -name ecs-test \) 2>/dev/null || true; }

# remember_machine notes what is there before the tests begin.
remember_machine() {
	clear_orphans
	ours >"$own/before"
	parent_cgroups >"$own/cgroups"
	cgroup_mounts >"$own/mounts"
}

# leave_nothing removes everything that the tests have left. Test images and images from a
# test's registry are expected, and a stuck network is not their fault; anything else is a failure.
leave_nothing() {
	local left pid stuck
	set +e
	trap '' INT TERM # A second signal must not cut this short.
	left=$(find "$own/t" -mindepth 1 -maxdepth 1 ! -name '*.lock' ! -name 'go-build*')
	end_engines "$own"
	for pid in $(processes "$own") $(processes "$own/sim"); do
		left+=$'\n'"process $pid: $(tr '\0' ' ' <"/proc/$pid/cmdline")"
		end_process "$pid"
	done
	if [ -e "$own/before" ]; then
		if others_at_work; then echo "Other tests or agents are running, so nothing is removed from the engine." >&2; fi
		left+=$'\n'$(added | grep -v '^image ')
		added | grep '^container ' | remove
		added | remove
		mapfile -t stuck < <(stuck_networks)
		if [ ${#stuck[@]} -gt 0 ]; then
			left=$(grep -vF "$(printf 'network %s\n' "${stuck[@]}")" <<<"$left")
			remove_stuck "${stuck[@]}"
		fi
		parent_cgroups | grep -vxFf "$own/cgroups" | xargs -r rmdir 2>/dev/null # one that is in use stays
	fi
	left=$(sed '/^$/d' <<<"$left")
	if [ -n "$left" ]; then
		printf 'Left behind by the tests, and removed now:\n%s\n' "$left" >&2
		failed=1
	fi
	if [ -e "$own/mounts" ] && ! cgroup_mounts | diff "$own/mounts" - >&2; then
		echo "The tests have changed the mounts of this machine's cgroups, as shown above." >&2
		failed=1
	fi
	test/scripts/setup/engine.sh down "$own/started"
	remove_run "$own"
}
