package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/objectstore"
	"ecs/ops/backup"
)

// sourceFlags are the flags of the commands that read a backup.
type sourceFlags struct {
	backup.Source
	key, store string
	private    string // the content of key, after readKey
}

func (f *sourceFlags) defineCredentials(c *cobra.Command) {
	c.Flags().StringVar(&f.Credentials, "object-store-credentials", "", "`FILE` with the credentials for the object store (default: the usual variables and files of AWS or Google Cloud)")
}

func (f *sourceFlags) define(c *cobra.Command) {
	f.defineCredentials(c)
	c.Flags().StringVar(&f.key, "key", "", "`FILE` with the private key for backups")
	c.Flags().StringVar(&f.Choice.ID, "backup", "", "`ID` of a backup in the store (default: the newest)")
	c.Flags().StringVar(&f.Choice.Cluster, "cluster", "", "`NAME` or ID of the cluster, if several in the store use the key")
}

func (f *sourceFlags) defineStore(c *cobra.Command) {
	c.Flags().StringVar(&f.store, "object-store", "", "`URL` of the store with the objects of a backup file (default: the one that the backup names)")
}

// read decrypts the backup in a place. The result's Store is where its objects are, if the operator has said so.
func (f *sourceFlags) read(ctx context.Context, place string) (backup.Found, error) {
	f.Place = place
	if err := f.readKey(); err != nil {
		return backup.Found{}, err
	}
	switch {
	case f.store != "" && f.InStore():
		return backup.Found{}, cli.Usagef("--object-store is only for a backup in a file, because one in a store has its objects there")
	case f.store != "":
		_, at, err := backup.OpenStore(f.store, f.Credentials)
		if err != nil {
			return backup.Found{}, err
		}
		f.store = at.String()
	}
	found, err := f.Read(ctx, f.private)
	found.Store = cmp.Or(found.Store, f.store)
	return found, err
}

func (f *sourceFlags) readKey() error {
	switch {
	case f.key == "":
		return cli.Usagef("--key is required: the file with the private key for backups, such as backup.key")
	case strings.HasPrefix(f.key, "AGE-SECRET-KEY-"):
		return cli.Usagef("--key takes the name of a file: save the key in one")
	}
	private, err := os.ReadFile(f.key)
	f.private = string(private)
	return err
}

// keepRevocations calls KeepRevocations with the store at url, unless that is empty.
func (f *sourceFlags) keepRevocations(ctx context.Context, url string, saved *backup.Contents) error {
	if url == "" {
		return nil
	}
	store, _, err := backup.OpenStore(url, f.Credentials)
	if err == nil {
		err = saved.KeepRevocations(ctx, store, f.private)
	}
	if err == nil {
		return nil
	}
	err = fmt.Errorf("later revocations could not be read from %s: %w", url, err)
	if f.InStore() { // the backup has just been read from there
		return err
	}
	return fmt.Errorf("%w. This command takes --object-store-credentials if the store needs them, "+
		"and --object-store if it has moved", err)
}

// checkLayers opens the store with the objects of a backup, and calls CheckLayers.
func (f *sourceFlags) checkLayers(ctx context.Context, found backup.Found, saved *backup.Contents, read bool) (objectstore.Store, backup.Layers, error) {
	url := cmp.Or(found.Store, saved.Store())
	if url == "" {
		return nil, backup.Layers{}, errors.New("the backup does not name its object store")
	}
	store, _, err := backup.OpenStore(url, f.Credentials)
	if err != nil {
		return nil, backup.Layers{}, err
	}
	layers, err := saved.CheckLayers(ctx, store, read)
	return store, layers, err
}
