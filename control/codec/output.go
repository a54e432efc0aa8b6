package codec

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"unicode/utf8"

	"ecs/internal/task"
	"ecs/internal/text"
	"ecs/proto/api"
)

// HashOf returns the hash of the stored bytes in hex. For empty output the replicated
// state may have no hash.
func HashOf(st *task.Stream) string {
	hash := st.SHA256
	if st.Kept == 0 {
		hash = sha256.Sum256(nil)
	}
	return hex.EncodeToString(hash[:])
}

// EncodeData returns bytes as text: unchanged if they are valid UTF-8, else as base64.
func EncodeData(data []byte) (encoding, text string) {
	if utf8.Valid(data) {
		return api.EncodingUTF8, string(data)
	}
	return api.EncodingBase64, base64.StdEncoding.EncodeToString(data)
}

// Beginning returns up to maxInline bytes of what the replicated state has of a stream.
func Beginning(st *task.Stream, maxInline int64) []byte {
	n := min(int64(len(st.Head)), maxInline)
	return WholeRunes(st.Head[:n], n < st.Bytes)
}

// AddTails adds the ends of truncated streams, without half a character at their beginning.
func AddTails(v *api.Task, t *task.Task) {
	addTail(v.Stdout, &t.Result.Stdout)
	addTail(v.Stderr, &t.Result.Stderr)
}

func addTail(into *api.Stream, st *task.Stream) {
	if len(st.Tail) == 0 || into == nil {
		return
	}
	from, _ := text.Whole(st.Tail)
	tail := st.Tail[from:]
	into.TailOffset = st.Bytes - int64(len(tail))
	into.TailEncoding, into.Tail = EncodeData(tail)
}

// WholeRunes removes an incomplete character from the end of text that was cut, so that
// the rest is valid UTF-8. It does not change other data.
func WholeRunes(data []byte, cut bool) []byte {
	if !cut || utf8.Valid(data) {
		return data
	}
	if short := data[:len(data)-text.PartialEnd(data)]; utf8.Valid(short) {
		return short
	}
	return data
}

// WriteTask writes v and the content of its streams. It encodes the content while
// writing, so that large output is not in memory twice.
func WriteTask(to io.Writer, v *api.Task, stdout, stderr []byte) error {
	streams := []struct {
		name string
		meta *api.Stream
		data []byte
	}{{"stdout", v.Stdout, stdout}, {"stderr", v.Stderr, stderr}}
	v.Stdout, v.Stderr = nil, nil
	// The buffer is sized for the streams. The JSON of the task is written in one piece.
	w := bufio.NewWriterSize(to, min(32<<10, 512+len(stdout)+len(stderr)))
	if err := openObject(w, v); err != nil {
		return err
	}
	for _, s := range streams {
		w.WriteString(`,"` + s.name + `":`)
		if err := openObject(w, s.meta); err != nil {
			return err
		}
		if err := writeData(w, s.data); err != nil {
			return err
		}
		w.WriteByte('}')
	}
	w.WriteString("}\n")
	return w.Flush() // bufio.Writer returns its first error here
}

// openObject writes a JSON object without its closing brace.
func openObject(w *bufio.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	_, err = w.Write(bytes.TrimSuffix(b, []byte("}")))
	return err
}

// writeData writes the members encoding and data of a stream.
func writeData(w *bufio.Writer, data []byte) error {
	if !utf8.Valid(data) {
		w.WriteString(`,"encoding":"` + api.EncodingBase64 + `","data":"`)
		enc := base64.NewEncoder(base64.StdEncoding, w)
		if _, err := enc.Write(data); err != nil {
			return err
		}
		if err := enc.Close(); err != nil {
			return err
		}
		return w.WriteByte('"')
	}
	w.WriteString(`,"encoding":"` + api.EncodingUTF8 + `","data":"`)
	const step = 16 << 10
	for len(data) > 0 {
		n := min(len(data), step)
		n -= text.PartialEnd(data[:n])
		if err := writeText(w, data[:n]); err != nil {
			return err
		}
		data = data[n:]
	}
	return w.WriteByte('"')
}

// writeText writes valid UTF-8 as the content of a JSON string, without the quotes.
func writeText(w *bufio.Writer, data []byte) error {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(string(data)); err != nil {
		return err
	}
	quoted := bytes.TrimSuffix(b.Bytes(), []byte("\n"))
	_, err := w.Write(quoted[1 : len(quoted)-1])
	return err
}
