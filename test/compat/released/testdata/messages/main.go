// Command messages prints the descriptor of proto/ecs/v1/ecs.proto. The script test/compat/released/record
// builds it in the tree of a release.
package main

import (
	"log"
	"os"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"

	ecsv1 "ecs/proto/ecs/v1"
)

func main() {
	data, err := proto.Marshal(protodesc.ToFileDescriptorProto(ecsv1.File_ecs_v1_ecs_proto))
	if err == nil {
		_, err = os.Stdout.Write(data)
	}
	if err != nil {
		log.Fatal(err)
	}
}
