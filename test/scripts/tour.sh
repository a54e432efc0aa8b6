# What `make demo` shows on its cluster; sourced by test/scripts/demo, which sets $dir, $image and $ecsctl.
# Every step checks its result, so that CI notices when the demo no longer works.
# shellcheck shell=bash disable=SC2154,SC2016

title() { if [ -t 1 ]; then printf '\n\033[1m%s\033[0m\n' "$*"; else printf '\n%s\n' "$*"; fi; }

# show LINE prints a command line and runs it. It prints the output too, and keeps it in $output.
show() {
	echo "\$ $1"
	output=$(eval "$1") || fail "The command failed with status $?. $output"
	if [ -n "$output" ]; then echo "$output"; fi
}

# expect TEXT ends the demo unless $output contains the text.
expect() { [[ $output == *"$1"* ]] || fail "The demo expected '$1', but got: $output"; }

# fail MESSAGE ends the demo.
fail() {
	tail -n 3 "$dir"/*/daemon.log >&2
	say "$1"
	say "The ends of the nodes' logs are above. make demo-down removes the cluster."
	exit 1
}

# member NAME prints the first member with that name of the JSON in $output. Users need not have jq.
member() { [[ $output =~ \"$1\":(\"[^\"]*\"|[0-9]+) ]] && echo "${BASH_REMATCH[0]}"; }

# call sends $request, and prints the main members of the answer with the time that curl has measured.
call() {
	local container=new
	output=$(eval "$request -sS --noproxy '*' -w ' %{time_total}'") || fail "The call failed."
	expect '"data":"hi\n"'
	if [ "$(member warm)" = '"warm":"hit"' ]; then container=warm; fi
	printf '{%s,"stdout":{%s},...}  %4d ms in a %s container\n' \
		"$(member exit_code)" "$(member data)" "$(LC_ALL=C awk '{ printf "%.0f", $1 * 1000 }' <<<"${output##* }")" $container
}

show_tasks() {
	local request="curl -u \"\$ECS_KEY:\$ECS_SECRET\" '${ECS_ENDPOINT%%,*}/v2/tasks?wait=60s' \\
    -H 'Content-Type: application/json' \\
    -d '{\"image\":\"$image\",\"command\":[\"echo\",\"hi\"]}'"
	title "1. A task: one HTTP call runs a command in a fresh container"
	echo "\$ $request"
	call
	if [ "$(member warm)" = '"warm":"first"' ]; then echo "The first task of its kind is the slowest, because its agent has nothing prepared."; fi

	title "2. The same task again: the agent now starts fresh containers in advance"
	for _ in 1 2 3; do
		sleep 1 # this is the pace of a person, and each line says which kind of container it got
		call
	done
}

show_batch() {
	local began=${EPOCHREALTIME/[.,]/} tenths
	title "3. A batch: one container for each line, and the output in the order of the lines"
	show "seq 100 | $ecsctl batch run $image expr {} '*' {} | tail -n 3"
	expect $'9604\n9801\n10000'
	tenths=$(((${EPOCHREALTIME/[.,]/} - began) / 100000))
	echo "That was 100 fresh containers in $((tenths / 10)).$((tenths % 10)) s."
}

show_sandbox() {
	local box
	title "4. A sandbox: several commands in one container, which keeps its files"
	show "$ecsctl run -d --idle $image"
	box=$output
	show "$ecsctl exec $box sh -c 'echo expr 40 + 2 >/job'"
	show "$ecsctl exec $box sh /job"
	expect 42
	quietly "$ecsctl" kill "$box"
}

# leader prints the name and the process id of the leader, and fails if there is none.
leader() {
	{ "$ecsctl" dev status --dir "$dir" --json 2>/dev/null || true; } | awk -F '[":, ]+' '
		$2 == "name" { name = $3 } $2 == "pid" { pid = $3 } $2 == "leader" && $3 == "true" { print name, pid; found = 1 }
		END { exit !found }'
}

# restart NAME starts a control node again, as systemd would, and waits until it is ready.
restart() {
	local home health
	home=$(cd "$dir/$1" && pwd -P)
	(unset "${!ECS_@}" && serve "$PWD/bin/ecs-control" --config "$home/config.yaml") >>"$home/daemon.log" 2>&1 </dev/null &
	echo $! >"$home/pid"
	disown
	health=$({ "$ecsctl" dev status --dir "$dir" --json 2>/dev/null || true; } |
		awk -F '"' -v wanted="$1" '$2 == "name" { name = $4 } $2 == "health" && name == wanted { print $4 }')
	quietly curl -fsS --noproxy '*' --retry 30 --retry-delay 1 --retry-connrefused "$health/readyz" ||
		fail "The control node $1 did not start again; see $home/daemon.log"
}

show_failover() {
	local run="$ecsctl run $image sh -c 'echo started; sleep 3; echo finished'" old new line
	title "5. A task survives when the leader of the cluster is killed"
	old=$(leader) || fail "The cluster has no leader; see: $ecsctl cluster status"
	echo "\$ $run"
	output='>'
	while IFS= read -r line; do
		echo "$line"
		output+=" $line"
		if [ "$output" = '> started' ]; then
			echo "    (meanwhile: kill -9 ${old#* }, which is the leader ${old% *})"
			kill -9 "${old#* }"
		fi
	done < <(eval "$run")
	wait $! || fail "The task failed with status $?."
	expect '> started finished'
	new=$(leader) || fail "The cluster has no leader; see: $ecsctl cluster status"
	restart "${old% *}"
	echo "The task ran once. ${new% *} has become the leader, and the demo has restarted ${old% *}."
}

tour() {
	show_tasks
	show_batch
	show_sandbox
	show_failover
}
