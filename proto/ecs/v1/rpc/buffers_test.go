package rpc

import (
	"testing"

	"google.golang.org/grpc/mem"
)

func TestAMessageGetsABufferOfAboutItsSize(t *testing.T) {
	const header = 4
	for _, data := range []int{32 << 10, 64 << 10, 256 << 10} {
		if got := cap(*mem.DefaultBufferPool().Get(data + header)); got > 2*data {
			t.Errorf("a message with %d bytes of data gets a buffer of %d, want at most twice as many", data, got)
		}
	}
}
