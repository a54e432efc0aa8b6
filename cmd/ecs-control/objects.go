package main

import (
	"errors"
	"flag"
	"fmt"
	"os"

	"ecs/control/objects"
	"ecs/internal/daemon"
	"ecs/internal/objectstore/connect"
	"ecs/internal/objectstore/location"
	"ecs/internal/task"
)

// leastMaxResult is the minimum of --max-result. A smaller value has probably lost its unit.
const leastMaxResult = 1 << 20

// objectOptions are the settings for the object store, and the store that checkObjects has opened.
type objectOptions struct {
	objectStore, objectCredentials string
	maxResult                      daemon.Bytes
	objects                        objects.Config
}

func (o *objectOptions) define(fs *flag.FlagSet) {
	o.maxResult = task.DefaultMaxResult
	fs.StringVar(&o.objectStore, "object-store", "", "`URL` of the store that keeps output and files when their agent is gone: gs://BUCKET/PREFIX, s3://BUCKET/PREFIX?endpoint=URL&region=REGION or file:///DIRECTORY, where the prefix and the options may be left out; empty: they stay on the agents")
	fs.StringVar(&o.objectCredentials, "object-store-credentials", "", "`FILE` with which this node creates, reads, lists and deletes objects: an AWS credentials file for s3://, or the JSON key of a service account for gs://; empty: the usual variables and files, or the instance's identity")
	fs.Var(&o.maxResult, "max-result", "maximum `SIZE` that a task may keep in the object store of each stream, and of its files")
}

// checkObjects opens the store, which sends no request. It replaces the setting with the URL that
// includes what the environment adds, because other nodes get it from this one.
func (o *objectOptions) checkObjects() error {
	var faults []error
	if most := daemon.Bytes(task.MaxResult); o.maxResult < leastMaxResult || o.maxResult > most {
		faults = append(faults, fmt.Errorf("--max-result: want a size from 1MiB to %s, such as 100GiB", most.String()))
	}
	var at location.Location
	if o.objectStore != "" {
		var err error
		if at, err = location.Resolve(o.objectStore, os.Getenv); err == nil {
			o.objectStore = at.String()
			o.objects = objects.Config{URL: o.objectStore, MaxResult: int64(o.maxResult)}
			o.objects.Store, err = connect.Open(o.objectStore, o.objectCredentials)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("--object-store: %w", err))
		}
	}
	if o.objectCredentials != "" {
		if err := connect.CheckCredentials(at.Scheme, o.objectCredentials); err != nil {
			faults = append(faults, fmt.Errorf("--object-store-credentials %s: %w", o.objectCredentials, err))
		}
	}
	return errors.Join(faults...)
}
