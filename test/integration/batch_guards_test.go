//go:build engine || full

package integration

import "testing"

func TestABatchRunsNoLineAsCodeAndMixesNoResults(t *testing.T) {
	t.Parallel()
	got := sharedCluster(t).inScript(t, `
		exec 2>said
		echo '?id=1&page=2' >url
		ecsctl batch run --input url $image sh -c 'echo {}'; echo $?
		ecsctl batch run --input url $image sh -c 'echo "$1"' {}; echo $?
		ecsctl batch run --input url $image sh -c "echo '{}'"

		fill() { ecsctl batch run "$@" --output /out:r $image sh -c 'echo $1 >/out' sh {}; echo $? $(cat r/*/out); }
		seq 3 | fill --key "$PWD"
		seq 3 | fill --key "$PWD"
		echo mine >r/notes
		seq 4 5 | fill
		seq 4 5 | fill --replace-results
		ls r`)
	const want = "2\n2\n?id=1&page=2\n0 1 2 3\n0 1 2 3\n1 1 2 3\n0 4 5\n000000\n000001\nnotes\n"
	if got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
