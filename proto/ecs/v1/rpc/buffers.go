package rpc

import (
	"google.golang.org/grpc/experimental"
	"google.golang.org/grpc/mem"
)

// grpc-go clears a whole buffer for each message, and its own pool has no size between 32 KiB and 1 MiB. A message
// with 32 KiB of data is slightly larger than that, so clearing would take half of the CPU time of a download.
// The pool can be replaced only while the program is initialized.
func init() {
	experimental.SetDefaultBufferPool(mem.NewTieredBufferPool(256, 4<<10, 16<<10, 32<<10, 64<<10, 128<<10, 512<<10, 1<<20))
}
