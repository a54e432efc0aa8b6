//go:build full

package released

import (
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"ecs/control/replica/storage"
	ecsv1 "ecs/proto/ecs/v1"
)

// transplant changes a control node's log so that it can be used at another time and
// place. All times are shifted, because finished tasks are deleted after a day, and the
// control nodes get their new addresses. TestRecordOpensWhole reads the log without
// changes.
func transplant(t *testing.T, data string, by time.Duration, addresses map[string]string) {
	t.Helper()
	// Package storage verifies the release's checksums, and writes those of the changed entries.
	dir, err := storage.Lock(filepath.Join(data, "raft"), storage.Options{Log: slog.New(slog.DiscardHandler), RaftLog: hclog.NewNullLogger(),
		Fail: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	stores, err := dir.Open()
	if err != nil {
		t.Fatal(errors.Join(err, dir.Unlock()))
	}
	defer func() {
		if err := errors.Join(stores.Close(), dir.Unlock()); err != nil {
			t.Error(err)
		}
	}()
	log := stores.Log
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

// timeFields are the times in the log whose names do not end with _at.
var timeFields = []string{"now", "at", "moved_deadline", "former_until", "held_since"}

// move adds a duration to every time in a message. Times are integers in nanoseconds.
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
		case f.Kind() == protoreflect.Int64Kind && (slices.Contains(timeFields, name) || strings.HasSuffix(name, "_at")):
			m.Set(f, protoreflect.ValueOfInt64(v.Int()+int64(by)))
		}
		return true
	})
}
