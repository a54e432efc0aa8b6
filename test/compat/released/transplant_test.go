//go:build full

package released

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	ecsv1 "ecs/proto/ecs/v1"
)

// transplant changes a control node's log so that it can be used at another time and
// place. All times are shifted, because finished tasks are deleted after a day, and the
// control nodes get their new addresses. TestRecordOpensWhole reads the log without
// changes.
func transplant(t *testing.T, data string, by time.Duration, addresses map[string]string) {
	t.Helper()
	log, err := wal.Open(filepath.Join(data, "raft", "wal"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := log.Close(); err != nil {
			t.Error(err)
		}
	}()
	first, errFirst := log.FirstIndex()
	last, errLast := log.LastIndex()
	if errFirst != nil || errLast != nil || last == 0 {
		t.Fatalf("entries %d to %d: %v %v", first, last, errFirst, errLast)
	}
	var entries []*raft.Log
	for at := first; at <= last; at++ {
		entry := new(raft.Log)
		if err := log.GetLog(at, entry); err != nil {
			t.Fatal(err)
		}
		switch entry.Type {
		case raft.LogConfiguration:
			c := raft.DecodeConfiguration(entry.Data)
			for i, s := range c.Servers {
				c.Servers[i].Address = raft.ServerAddress(addresses[string(s.Address)])
			}
			entry.Data = raft.EncodeConfiguration(c)
		case raft.LogCommand:
			var commands ecsv1.Entry
			if err := proto.Unmarshal(entry.Data, &commands); err != nil {
				t.Fatal(err)
			}
			move(commands.ProtoReflect(), by)
			if entry.Data, err = proto.Marshal(&commands); err != nil {
				t.Fatal(err)
			}
		}
		entries = append(entries, entry)
	}
	if err := log.DeleteRange(first, last); err != nil {
		t.Fatal(err)
	}
	if err := log.StoreLogs(entries); err != nil {
		t.Fatal(err)
	}
}

// move adds a duration to every time in a message: the integers in nanoseconds that are
// named now, at or something_at.
func move(m protoreflect.Message, by time.Duration) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		name := string(f.Name())
		switch {
		case f.IsMap():
		case f.IsList() && f.Message() != nil:
			for i := range v.List().Len() {
				move(v.List().Get(i).Message(), by)
			}
		case f.Message() != nil && !f.IsList():
			move(v.Message(), by)
		case f.Kind() == protoreflect.Int64Kind && (name == "now" || name == "at" || strings.HasSuffix(name, "_at")):
			m.Set(f, protoreflect.ValueOfInt64(v.Int()+int64(by)))
		}
		return true
	})
}
