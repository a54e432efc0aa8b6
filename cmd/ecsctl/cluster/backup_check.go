package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/local"
	"ecs/control/store/objects"
	"ecs/ops/backup"
	"ecs/proto/api"
)

func backupTest(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "test STORE-URL|FILE|DIRECTORY", Args: cli.ExactlyOne("a backup"),
		Short: "Check that a backup can be restored, and that its images and results are whole",
		Long: "Start a temporary control node with a copy of the newest backup, on loopback ports, and check that\n" +
			"it becomes ready. Then read the backup's layers, results and input files from the object\n" +
			"store, and fail if one is damaged or a layer is missing. The newest backup in a store must have\n" +
			"all results and input files too. For other backups, missing ones are only counted,\n" +
			"because they expire.\n\n" +
			"The command changes nothing in the cluster or the store. The machine needs\n" +
			"the package ecs-control, but need not belong to the cluster.",
		Example: "  ecsctl cluster backup test s3://my-bucket --key backup.key\n  ecsctl cluster backup test /var/backups/ecs --key backup.key"}
	program := c.Flags().String("program", "", "ecs-control `PROGRAM` (default: the one beside ecsctl, or in PATH)")
	stateOnly := c.Flags().Bool("state-only", false, "do not check the layers and results in the object store")
	readResults := c.Flags().String("read-results", "10GiB",
		"read at most `SIZE` of results and input files, and only check that the rest is there")
	var source sourceFlags
	source.define(c)
	source.defineStore(c)
	return local.Command(c, "`ecsctl cluster backup open` decrypts a backup on any system", func(ctx context.Context, args []string) error {
		readBytes, err := api.ParseSize(*readResults)
		if err != nil || readBytes < 0 {
			return cli.Usagef("--read-results %q: want a size such as 0, 500MiB or 2TiB", *readResults)
		}
		found, err := source.read(ctx, args[0])
		if err != nil {
			return err
		}
		binary, err := backup.FindControl(*program)
		if err != nil {
			return err
		}
		began := time.Now()
		saved, err := backup.Parse(found.Files)
		if err == nil {
			err = backup.Probe(ctx, binary, saved)
		}
		if err != nil {
			return fmt.Errorf("the backup %s can't be restored: %w", found.Name, err)
		}
		ready := fmt.Sprintf("a control node was ready %.1f s after it was restored, with %s", time.Since(began).Seconds(), describe(saved.State))
		unchecked := saved.NeedsStore() && *stateOnly
		caveat := ""
		if saved.NeedsStore() && !unchecked {
			caveat, err = testObjects(ctx, e, &source, found, saved, readBytes)
			// Scripts for earlier releases test files on machines that have no access to the store.
			namesStore := source.InStore() || source.store != "" || source.Credentials != ""
			if unchecked = errors.Is(err, errUnchecked) && !namesStore && ctx.Err() == nil; unchecked {
				e.Say("warning: %v", err)
			} else if err != nil {
				return err
			}
		}
		if unchecked {
			return e.Done(fmt.Sprintf("the state in %s can be restored, and its objects were not checked: %s", found.Name, ready))
		}
		return e.Done(found.Name + " is good: " + ready + caveat)
	})
}

// errUnchecked means that the object store could not be read.
var errUnchecked = errors.New("could not be checked")

// testObjects returns an error unless the store has all objects that the cluster keeps for a backup. caveat ends the
// command's last line if results are missing or were not read.
func testObjects(
	ctx context.Context, e *cli.Env, source *sourceFlags, found backup.Found, saved *backup.Contents, readBytes int64,
) (caveat string, _ error) {
	store, layers, err := source.checkLayers(ctx, found, saved, true)
	var results objects.Streams
	if err == nil {
		results, err = saved.CheckResults(ctx, store, readBytes)
	}
	// This comes last, because the cluster may have made and deleted backups while the layers were read.
	listed, newest := true, false
	if err == nil && source.InStore() {
		listed, newest, err = source.Listed(ctx, found.Name)
	}
	if err != nil && len(layers.Broken) == 0 {
		const remedy = "Use --object-store-credentials if the store needs them, --object-store if it has moved, " +
			"or --state-only to test the state alone"
		return "", fmt.Errorf("the objects of %s %w: %w. %s", found.Name, errUnchecked, err, remedy)
	}
	if err == nil && !listed {
		const why = "as happens when the cluster thins out old backups"
		return "", fmt.Errorf("%s was deleted during the test, %s: test a newer one", found.Name, why)
	}
	if faults := describeFaults(layers, results, newest); faults != "" {
		notWhole := fmt.Errorf("%s is not whole, although the rest of it can be restored: %s", found.Name, faults)
		return "", errors.Join(notWhole, err)
	}
	const has = "the object store has all layers of %d images and %d paused sandboxes, and %d results and input files"
	e.Progress(fmt.Sprintf(has, layers.Images, layers.Paused, results.All-results.Missing))
	if results.Missing > 0 {
		const why = "the cluster keeps expired and deleted ones only for its newest backup in the store"
		e.Say("%s; %s", describeMissing(results), why)
		caveat = fmt.Sprintf("; %d results and input files would not come back", results.Missing)
	}
	if results.Unread > 0 {
		caveat += fmt.Sprintf("; %d results and input files were not read (--read-results)", results.Unread)
	}
	return caveat, nil
}

// describeFaults says what the store lacks of a backup, or returns "". Only the newest backup needs all its results.
func describeFaults(layers backup.Layers, results objects.Streams, newest bool) string {
	var faults []string
	if results.Missing > 0 && newest {
		const hint = " (if they were deleted to free a full store, run `ecsctl cluster backup now` and test again)"
		faults = append(faults, describeMissing(results)+hint)
	}
	if damaged := results.Damaged; len(damaged) > 0 {
		const text = "%d of %d stored results and input files are damaged, such as one of %s"
		faults = append(faults, fmt.Sprintf(text, len(damaged), results.All, damaged[0]))
	}
	if len(layers.Broken) > 0 {
		faults = append(faults, layers.DescribeBroken())
	}
	return strings.Join(faults, ", and ")
}

func describeMissing(results objects.Streams) string {
	return fmt.Sprintf("%d of %d stored results and input files are missing", results.Missing, results.All)
}
