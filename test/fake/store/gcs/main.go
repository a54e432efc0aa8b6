// Command gcs runs fake-gcs-server on loopback, with the bucket "results" in memory. It prints its URL,
// and ends when its standard input does.
//
// It has a module of its own, so that the server's many dependencies stay out of ECS's go.mod. It compiles
// fastest while the modules that both use have the same versions.
package main

import (
	"fmt"
	"io"
	"log"
	"os"

	"github.com/fsouza/fake-gcs-server/fakestorage"
)

func main() {
	server, err := fakestorage.NewServerWithOptions(fakestorage.Options{Scheme: "http", Host: "127.0.0.1"})
	if err != nil {
		log.Fatal(err)
	}
	defer server.Stop()
	server.CreateBucketWithOpts(fakestorage.CreateBucketOpts{Name: "results"})
	fmt.Println(server.URL())
	_, _ = io.Copy(io.Discard, os.Stdin) // an error ends it too
}
