package ports

import (
	"fmt"
	"net"
	"testing"
)

// offerNext makes the block that begins at first the one that Take tries next.
func offerNext(first int) { taken.Store(uint32((first-lowest)/Size + blocks - 1)) }

func TestABlockIsNotGivenTwice(t *testing.T) {
	first := For(t)
	offerNext(first)
	if second := For(t); second == first {
		t.Errorf("the block at port %d was given twice", first)
	}
}

func TestABlockWithAListenerIsPassedOver(t *testing.T) {
	first, release, err := Take()
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", first+Size-1))
	release()
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	offerNext(first)
	if second := For(t); second == first {
		t.Errorf("the block at port %d was given although its last port is in use", first)
	}
}
