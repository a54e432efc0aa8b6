//go:build engine || full

package integration

import "testing"

func TestTextThatIsNotUTF8IsRefused(t *testing.T) {
	t.Parallel()
	sharedCluster(t).Script(t, `
		bad=$(printf 'hunter2\344')
		refused() { # by a message that names the first argument, and not the value
			local flag=$1 said
			shift
			said=$(echo item | A=$bad ecsctl "$@" 2>&1) && echo "$flag was accepted"
			[[ $said == *"$flag"*"not UTF-8"* && $said != *hunter2* ]] || echo "$flag: $said"
		}
		echo 'export B=$A' >env
		refused --secret-env run --secret-env A $IMAGE true
		refused --env run -e A $IMAGE true
		refused --env run --env-file env $IMAGE true
		refused --label run -l "a=$bad" $IMAGE true
		refused --workdir run -w "/$bad" $IMAGE true
		refused --output run --output "/$bad" $IMAGE true
		refused COMMAND run $IMAGE echo "$bad"
		refused --secret-env batch run --secret-env A $IMAGE true
		refused --env run --name not-utf8 --schedule @daily -e A $IMAGE true
	`).Prints(t, "")
}

func TestFilesKeepNamesWithColonsAndDistantDates(t *testing.T) {
	t.Parallel()
	sharedCluster(t).Script(t, `
		mkdir -p in/directory
		touch in/file
		ln -s file in/link
		ecsctl run --file in/file:/in/log-12:30 $IMAGE ls /in 2>&1 | grep -o 'write /in/log-12:30:0644'
		ecsctl run --file in/file:/in/log-12:30:0640 $IMAGE stat -c '%n %a' /in/log-12:30
		for date in 2300-01-02 1960-01-02; do
			touch -h -d $date in/*
			ecsctl run --file in:/in --output /in:out$date $IMAGE true
			diff <(cd in; stat -c '%n %y' *) <(cd out$date; stat -c '%n %y' *)
		done
	`).Prints(t, "write /in/log-12:30:0644\n/in/log-12:30 640\n")
}
