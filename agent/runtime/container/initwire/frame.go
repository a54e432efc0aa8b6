package initwire

import (
	"encoding/binary"
	"fmt"
	"io"
	"sync"
)

// header is the length of a kind and a payload length.
const header = 5

// Frame is a frame returned by a Reader. Its payload is valid until the next one.
type Frame struct {
	Kind    Kind
	Payload []byte
}

// Message decodes a frame that is neither output nor input. The result shares no memory
// with the frame.
func (f Frame) Message() (Message, error) { return parse(f.Kind, f.Payload) }

// Data returns the bytes of a Stdout, Stderr or Stdin frame and the offset of the first
// one.
func (f Frame) Data() (offset int64, data []byte, err error) {
	if len(f.Payload) < 8 {
		return 0, nil, fmt.Errorf("frame of kind %d without an offset: %w", f.Kind, errMalformed)
	}
	offset = int64(binary.LittleEndian.Uint64(f.Payload))
	if offset < 0 || offset+int64(len(f.Payload)) < 0 {
		return 0, nil, fmt.Errorf("frame of kind %d at offset %d: %w", f.Kind, offset, errMalformed)
	}
	return offset, f.Payload[8:], nil
}

// Position decodes an Ack or a Resume without an allocation.
func (f Frame) Position() (Position, error) {
	d := decoder{rest: f.Payload}
	p := d.position()
	if d.failed || len(d.rest) != 0 {
		return Position{}, fmt.Errorf("frame of kind %d: %w", f.Kind, errMalformed)
	}
	return p, nil
}

const (
	// smallBuffer is a Reader's initial buffer, usualBuffer the size that it keeps.
	smallBuffer = 4 << 10
	usualBuffer = header + 8 + MaxOutput
)

// Reader reads frames. It is used by one goroutine.
type Reader struct {
	from       io.Reader
	buf        []byte
	start, end int // the part of buf that was not returned yet
}

// NewReader makes a Reader for a connection. It reads ahead.
func NewReader(from io.Reader) *Reader { return &Reader{from: from} }

// Next returns the next frame. The error is io.EOF if the stream ends between two frames.
// After an error of the connection itself, such as a timeout, Next can be called again:
// nothing that was read is lost.
func (r *Reader) Next() (Frame, error) {
	if err := r.fill(header); err != nil {
		return Frame{}, err
	}
	kind := Kind(r.buf[r.start])
	length := binary.LittleEndian.Uint32(r.buf[r.start+1:])
	if most := kind.MaxPayload(); most < 0 {
		return Frame{}, fmt.Errorf("frame of unknown kind %d", kind)
	} else if int64(length) > int64(most) {
		return Frame{}, fmt.Errorf("frame of kind %d with %d bytes, at most %d are allowed", kind, length, most)
	}
	if err := r.fill(header + int(length)); err != nil {
		return Frame{}, err
	}
	payload := r.buf[r.start+header : r.start+header+int(length)]
	r.start += header + int(length)
	return Frame{kind, payload}, nil
}

// fill reads until n bytes are available. The buffer grows only as bytes arrive, to at
// most twice their number.
func (r *Reader) fill(n int) error {
	if r.start == r.end {
		r.start, r.end = 0, 0
		if len(r.buf) > usualBuffer {
			r.buf = nil // a long frame was the start request, and there is only one
		}
	}
	for r.end-r.start < n {
		r.grow(n)
		got, err := r.from.Read(r.buf[r.end:])
		r.end += got
		if err != nil && r.end-r.start < n {
			if err == io.EOF && r.end > r.start {
				err = io.ErrUnexpectedEOF
			}
			return err
		}
	}
	return nil
}

// grow enlarges the buffer to hold at least one more byte of a frame with n bytes.
func (r *Reader) grow(n int) {
	if r.buf == nil {
		r.buf = make([]byte, smallBuffer)
	}
	if r.start > 0 && (r.end == len(r.buf) || r.start+n > len(r.buf)) {
		copy(r.buf, r.buf[r.start:r.end])
		r.start, r.end = 0, r.end-r.start
	}
	if r.end == len(r.buf) {
		grown := make([]byte, min(2*len(r.buf), max(n, usualBuffer)))
		copy(grown, r.buf[:r.end])
		r.buf = grown
	}
}

// Writer writes each frame with one Write. It is safe for concurrent use.
type Writer struct {
	mu  sync.Mutex
	to  io.Writer
	buf []byte
}

// NewWriter makes a Writer for a connection.
func NewWriter(to io.Writer) *Writer { return &Writer{to: to} }

// Send writes all messages with one Write, so that the reader wakes up only once. If one
// of them is too large, nothing is written.
func (w *Writer) Send(messages ...Message) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.buf = w.buf[:0]
	for _, m := range messages {
		at := len(w.buf)
		w.buf = m.append(append(w.buf, byte(m.Kind()), 0, 0, 0, 0))
		if err := w.seal(at, m.Kind()); err != nil {
			return err
		}
	}
	return w.flush()
}

// Pass writes a frame that a Reader has returned.
func (w *Writer) Pass(f Frame) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.buf = append(append(w.buf[:0], byte(f.Kind), 0, 0, 0, 0), f.Payload...)
	if err := w.seal(0, f.Kind); err != nil {
		return err
	}
	return w.flush()
}

// Ack writes an Ack without an allocation.
func (w *Writer) Ack(p Position) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.buf = p.append(append(w.buf[:0], byte(KindAck), 0, 0, 0, 0))
	if err := w.seal(0, KindAck); err != nil {
		return err
	}
	return w.flush()
}

// Data writes at most MaxOutput bytes as one Stdout, Stderr or Stdin frame. The bytes may
// be in two parts, as in a ring buffer.
func (w *Writer) Data(k Kind, offset int64, data, more []byte) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.buf = putInt(append(w.buf[:0], byte(k), 0, 0, 0, 0), offset)
	w.buf = append(append(w.buf, data...), more...)
	if err := w.seal(0, k); err != nil {
		return err
	}
	return w.flush()
}

// seal sets the length of the frame that begins at an index and ends at the buffer's end.
func (w *Writer) seal(at int, k Kind) error {
	n := len(w.buf) - at - header
	if n > k.MaxPayload() {
		w.buf = nil
		return fmt.Errorf("frame of kind %d has %d bytes, at most %d fit", k, n, k.MaxPayload())
	}
	binary.LittleEndian.PutUint32(w.buf[at+1:], uint32(n))
	return nil
}

func (w *Writer) flush() error {
	_, err := w.to.Write(w.buf)
	if cap(w.buf) > 2*usualBuffer {
		w.buf = nil
	}
	return err
}
