package objectstore

import (
	"fmt"
	"sync"

	"golang.org/x/sys/unix"
)

// bufferPool reuses the buffers of uploads. They are outside Go's heap, because Go lets garbage grow to the
// size of the live heap, so a long upload would need up to twice the memory of a short one. They stay mapped
// for the life of the process.
type bufferPool struct {
	mu    sync.Mutex
	spare []*[storedPart]byte
	inUse int
}

func (p *bufferPool) get() (*[storedPart]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.spare) == 0 {
		memory, err := unix.Mmap(-1, 0, storedPart, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
		if err != nil {
			return nil, fmt.Errorf("allocate a buffer for an upload: %w", err)
		}
		p.spare = append(p.spare, (*[storedPart]byte)(memory))
	}
	buffer := p.spare[len(p.spare)-1]
	p.spare = p.spare[:len(p.spare)-1]
	p.inUse++
	return buffer, nil
}

// put takes a buffer back. When none is in use, the kernel gets the memory of all of them.
func (p *bufferPool) put(buffer *[storedPart]byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.spare = append(p.spare, buffer)
	if p.inUse--; p.inUse == 0 {
		for _, idle := range p.spare {
			_ = unix.Madvise(idle[:], unix.MADV_DONTNEED) // after an error the memory just stays resident
		}
	}
}
