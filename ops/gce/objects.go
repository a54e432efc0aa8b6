package gce

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"google.golang.org/api/googleapi"
	"google.golang.org/api/storage/v1"
)

// objectStore reads and writes the objects in the cluster's buckets: packages, settings
// and the wanted number of agents.
type objectStore struct {
	project *project
	d       *Deployment
}

// empty deletes the objects of a bucket that unwanted selects by name.
func (store *objectStore) empty(ctx context.Context, bucket string, unwanted func(name string) bool) error {
	names, err := store.objects(ctx, bucket)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !unwanted(name) {
			continue
		}
		if err := store.remove(ctx, bucket, name); err != nil {
			return err
		}
	}
	return nil
}

// remove deletes an object, which need not exist.
func (store *objectStore) remove(ctx context.Context, bucket, name string) error {
	err := store.project.request(ctx, fmt.Sprintf("delete gs://%s/%s", bucket, name), func() error {
		return store.project.Storage.Objects.Delete(bucket, name).Context(ctx).Do()
	})
	if missing(err) {
		return nil
	}
	return err
}

func (store *objectStore) objects(ctx context.Context, bucket string) (names []string, err error) {
	err = store.project.request(ctx, "list the objects of bucket "+bucket, func() error {
		names = nil
		return store.project.Storage.Objects.List(bucket).Pages(ctx, func(page *storage.Objects) error {
			for _, o := range page.Items {
				names = append(names, o.Name)
			}
			return nil
		})
	})
	return names, err
}

// put writes an object, and replaces one with the same name.
func (store *objectStore) put(ctx context.Context, bucket, name string, content []byte) error {
	return store.project.request(ctx, fmt.Sprintf("write gs://%s/%s", bucket, name), func() error {
		_, err := store.project.Storage.Objects.Insert(bucket, &storage.Object{Name: name}).
			Media(bytes.NewReader(content), googleapi.ContentType("application/octet-stream")).Context(ctx).Do()
		return err
	})
}

// read returns an object's content, or nil if there is none.
func (store *objectStore) read(ctx context.Context, bucket, name string) (content []byte, err error) {
	err = store.project.request(ctx, fmt.Sprintf("read gs://%s/%s", bucket, name), func() error {
		resp, err := store.project.Storage.Objects.Get(bucket, name).Context(ctx).Download()
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		content, err = io.ReadAll(resp.Body)
		return err
	})
	if missing(err) {
		return nil, nil
	}
	return content, err
}

// publish copies the certificates and settings of the control nodes into their bucket.
func (store *objectStore) publish(ctx context.Context, files map[string][]byte) error {
	bucket := store.d.controlBucket()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		old, err := store.read(ctx, bucket, name)
		if err != nil {
			return err
		}
		if old != nil && bytes.Equal(old, files[name]) {
			continue
		}
		if err := store.put(ctx, bucket, name, files[name]); err != nil {
			return err
		}
		store.project.say("wrote %s for the control nodes", name)
	}
	return store.empty(ctx, bucket, func(name string) bool { return strings.HasPrefix(name, filesFolder) && files[name] == nil })
}
