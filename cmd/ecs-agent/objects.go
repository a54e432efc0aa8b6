package main

import (
	"fmt"

	"ecs/internal/objectstore"
	"ecs/internal/objectstore/connect"
)

// controlSettings are the settings of control nodes that operators also try on agents.
var controlSettings = map[string]string{
	"object-store": "it belongs to the control nodes, which tell the agents where the store is. An agent needs at most object_store_credentials",
	"max-result":   "it belongs to the control nodes, which tell the agents the limits of each task",
}

// checkStoreCredentials accepts credentials for any kind of store, because only the leader knows the kind.
func (o *options) checkStoreCredentials() error {
	if o.storeCredentials == "" {
		return nil
	}
	if err := connect.CheckCredentials("", o.storeCredentials); err != nil {
		return fmt.Errorf("--object-store-credentials %s: %w", o.storeCredentials, err)
	}
	return nil
}

func (o *options) openStore(url string) (objectstore.Store, error) {
	return connect.Open(url, o.storeCredentials)
}
