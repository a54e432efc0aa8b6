// Command describe prints the keys, join tokens, revoked certificates, nodes and pools of the snapshot on its
// standard input. The script test/compat/released/record builds it in the tree of a release, so that the
// result is what that release reads.
package main

import (
	"encoding/json"
	"log"
	"os"
	"slices"

	"ecs/control/state"
)

func main() {
	record, _, err := state.OpenArchive(os.Stdin)
	if err != nil {
		log.Fatal(err)
	}
	store := state.NewStore(state.Limits{})
	if err := store.Restore(record); err != nil {
		log.Fatal(err)
	}
	sn := store.Snapshot()
	err = json.NewEncoder(os.Stdout).Encode(map[string]any{
		"keys": slices.Collect(sn.Keys()), "tokens": slices.Collect(sn.Tokens()),
		"revoked": slices.Collect(sn.Revoked()), "nodes": slices.Collect(sn.Nodes()), "pools": sn.Pools(),
	})
	if err != nil {
		log.Fatal(err)
	}
}
