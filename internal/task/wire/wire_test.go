package wire_test

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// The fields that are deliberately not converted.
var derived = map[string]bool{
	"Node.Reserved": true,
	"Node.Attempts": true,
}

// pair is a value of one domain type and its conversion to a message and back.
type pair struct {
	name    string
	value   any // pointer to a domain value to fill
	through func(t *testing.T, v any) any
}

// over encodes m and decodes it into a new message.
func over[M proto.Message](t *testing.T, m M) M {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatalf("marshal %T: %v", m, err)
	}
	out := m.ProtoReflect().New().Interface().(M)
	if err := proto.Unmarshal(b, out); err != nil {
		t.Fatalf("unmarshal %T: %v", m, err)
	}
	return out
}

func pairs() []pair {
	return []pair{
		{"Task", &task.Task{}, func(t *testing.T, v any) any {
			return wire.ToTask(over(t, wire.FromTask(v.(*task.Task))))
		}},
		{"Spec", &task.Spec{}, func(t *testing.T, v any) any {
			return new(wire.ToSpec(over(t, wire.FromSpec(*v.(*task.Spec)))))
		}},
		{"Attempt", &task.Attempt{}, func(t *testing.T, v any) any {
			return new(wire.ToAttempt(over(t, wire.FromAttempt(*v.(*task.Attempt)))))
		}},
		{"Result", &task.Result{}, func(t *testing.T, v any) any {
			return wire.ToResult(over(t, wire.FromResult(v.(*task.Result))))
		}},
		{"Stream", &task.Stream{}, func(t *testing.T, v any) any {
			return new(wire.ToStream(over(t, wire.FromStream(*v.(*task.Stream)))))
		}},
		{"Bill", &task.Timings{}, func(t *testing.T, v any) any {
			return new(wire.ToTimings(over(t, wire.FromTimings(*v.(*task.Timings)))))
		}},
		{"Node", &task.Node{}, func(t *testing.T, v any) any {
			return wire.ToNode(over(t, wire.FromNode(v.(*task.Node))))
		}},
		{"Token", &task.AttemptID{}, func(t *testing.T, v any) any {
			return new(wire.ToAttemptID(over(t, wire.FromAttemptID(*v.(*task.AttemptID)))))
		}},
		{"APIKey", &access.Key{}, func(t *testing.T, v any) any {
			k := wire.ToKey(over(t, wire.FromKey(v.(*access.Key))))
			k.Ceilings.StoredReached = v.(*access.Key).Ceilings.StoredReached // it is no part of a key
			return k
		}},
		{"JoinToken", &access.Token{}, func(t *testing.T, v any) any {
			return wire.ToJoinToken(over(t, wire.FromJoinToken(v.(*access.Token))))
		}},
		{"Revoked", &access.Revoked{}, func(t *testing.T, v any) any {
			return wire.ToRevoked(over(t, wire.FromRevoked(v.(*access.Revoked))))
		}},
		{"Secrets", &task.Secrets{}, func(t *testing.T, v any) any {
			return wire.ToSecrets(over(t, wire.FromSecrets(v.(*task.Secrets))))
		}},
	}
}

func TestEveryFieldComesBackOverTheWire(t *testing.T) {
	for _, p := range pairs() {
		t.Run(p.name, func(t *testing.T) {
			f := filler{}
			f.fill(t, p.name, reflect.ValueOf(p.value).Elem())
			if f.n == 0 {
				t.Fatalf("nothing of %s was filled", p.name)
			}
			got := p.through(t, p.value)
			if !reflect.DeepEqual(got, p.value) {
				t.Errorf("the conversion changes these fields (-before +after):\n%s", cmp.Diff(p.value, got))
			}
		})
	}
}

// A field that is converted into the wrong field is detected only if it is the only one
// that is set.
func TestEachFieldComesBackAlone(t *testing.T) {
	for _, p := range pairs() {
		full := reflect.New(reflect.TypeOf(p.value).Elem())
		f := filler{}
		f.fill(t, p.name, full.Elem())
		for i := range full.Elem().NumField() {
			name := full.Elem().Type().Field(i).Name
			if derived[p.name+"."+name] {
				continue
			}
			t.Run(p.name+"."+name, func(t *testing.T) {
				one := reflect.New(full.Elem().Type())
				one.Elem().Field(i).Set(full.Elem().Field(i))
				if got := p.through(t, one.Interface()); !reflect.DeepEqual(got, one.Interface()) {
					t.Errorf("the conversion changes these fields (-before +after):\n%s", cmp.Diff(one.Interface(), got))
				}
			})
		}
	}
}

// A message field that is empty although the domain value is full was forgotten in the
// conversion.
func TestNoFieldOfAMessageIsForgotten(t *testing.T) {
	messages := map[string]proto.Message{}
	for _, p := range pairs() {
		f := filler{}
		f.fill(t, p.name, reflect.ValueOf(p.value).Elem())
		switch v := p.value.(type) {
		case *task.Task:
			messages[p.name] = wire.FromTask(v)
		case *task.Node:
			messages[p.name] = wire.FromNode(v)
		case *task.Secrets:
			messages[p.name] = wire.FromSecrets(v)
		case *task.AttemptID:
			messages[p.name] = wire.FromAttemptID(*v)
		}
	}
	for name, m := range messages {
		checkSet(t, name, m.ProtoReflect())
	}
}

func checkSet(t *testing.T, path string, m protoreflect.Message) {
	t.Helper()
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		at := path + "." + string(field.Name())
		if !m.Has(field) {
			t.Errorf("%s is empty, want it filled", at)
			continue
		}
		switch {
		case field.IsMap() || field.Kind() != protoreflect.MessageKind:
		case field.IsList():
			checkSet(t, at+"[0]", m.Get(field).List().Get(0).Message())
		default:
			checkSet(t, at, m.Get(field).Message())
		}
	}
}

// filler gives every field a different value.
type filler struct{ n int }

func (f *filler) fill(t testing.TB, path string, v reflect.Value) {
	t.Helper()
	if derived[path] {
		return
	}
	f.n++
	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(1_700_000_000, int64(f.n)).UTC()))
		return
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			f.fill(t, path+"."+v.Type().Field(i).Name, v.Field(i))
		}
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(fmt.Sprintf("s%d", f.n))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(f.n))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(f.n % 256))
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		f.fill(t, path+"[0]", v.Index(0))
		f.fill(t, path+"[1]", v.Index(1))
	case reflect.Array:
		for i := range v.Len() {
			f.fill(t, path+"[]", v.Index(i))
		}
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		f.fill(t, path+"{key}", key)
		f.fill(t, path+"{}", value)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		f.fill(t, path, v.Elem())
	default:
		t.Fatalf("%s: this test can't fill a %s yet", path, v.Type())
	}
}

func TestNilIsNothing(t *testing.T) {
	if m := wire.FromTask(nil); m != nil {
		t.Errorf("FromTask(nil): got %v, want nil", m)
	}
	if v := wire.ToTask(nil); v != nil {
		t.Errorf("ToTask(nil): got %v, want nil", v)
	}
	if v := wire.ToResult(wire.FromResult(nil)); v != nil {
		t.Errorf("result: got %v, want nil", v)
	}
	if v := wire.ToNode(wire.FromNode(nil)); v != nil {
		t.Errorf("node: got %v, want nil", v)
	}
	if v := wire.ToSecrets(wire.FromSecrets(nil)); v != nil {
		t.Errorf("secrets: got %v, want nil", v)
	}
	if v := wire.ToError(wire.FromError(nil)); v != nil {
		t.Errorf("error: got %v, want nil", v)
	}
	if err := wire.ToErr(nil); err != nil {
		t.Errorf("ToErr(nil): got %v, want nil", err)
	}
	if v := wire.ToSpec(nil); !reflect.DeepEqual(v, task.Spec{}) {
		t.Errorf("ToSpec(nil): got %+v, want the zero spec", v)
	}
	if v := wire.ToStream(nil); !reflect.DeepEqual(v, task.Stream{}) {
		t.Errorf("ToStream(nil): got %+v, want the zero stream", v)
	}
}

func TestAnEmptyEntrypointIsNotAnAbsentOne(t *testing.T) {
	for _, tt := range []struct {
		name string
		in   []string
	}{
		{"absent", nil},
		{"empty", []string{}},
		{"set", []string{"sh", "-c"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := wire.ToSpec(over(t, wire.FromSpec(task.Spec{Entrypoint: tt.in}))).Entrypoint
			if !reflect.DeepEqual(got, tt.in) {
				t.Errorf("got %#v, want %#v", got, tt.in)
			}
		})
	}
}

func TestSecretsWithoutCredentialsHaveNone(t *testing.T) {
	got := wire.ToSecrets(over(t, wire.FromSecrets(&task.Secrets{Env: []string{"A=b"}})))
	if got.Auth != nil {
		t.Errorf("got %+v, want no credentials", got.Auth)
	}
	empty := wire.ToSecrets(over(t, wire.FromSecrets(&task.Secrets{Auth: &task.RegistryAuth{}})))
	if empty.Auth == nil {
		t.Error("got no credentials, want empty ones")
	}
}

func TestTimesKeepTheirNanoseconds(t *testing.T) {
	for _, want := range []time.Time{
		{},
		time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), // a test bubble's start
		time.Date(2026, 11, 23, 12, 44, 1, 123456789, time.UTC),
		time.Date(1969, 12, 31, 23, 59, 59, 999, time.UTC),
	} {
		if got := wire.ToTime(wire.FromTime(want)); !got.Equal(want) || got.IsZero() != want.IsZero() {
			t.Errorf("got %v, want %v", got, want)
		}
	}
	zoned := time.Date(2026, 11, 23, 12, 0, 0, 0, time.FixedZone("", 3600))
	if got := wire.ToTime(wire.FromTime(zoned)); !got.Equal(zoned) || got.Location() != time.UTC {
		t.Errorf("got %v, want %v in UTC", got, zoned)
	}
}

func TestAHashOfAnotherLengthIsNone(t *testing.T) {
	for _, n := range []int{0, 1, 31, 33} {
		if got := wire.ToStream(&ecsv1.Stream{Sha256: make([]byte, n)}).SHA256; got != [32]byte{} {
			t.Errorf("%d bytes: got %x, want none", n, got)
		}
	}
}

func TestRefusalsKeepTheirCodeAndText(t *testing.T) {
	refusal := &task.Error{Code: task.CodeQueueFull, Message: "100000 tasks wait already"}
	got := wire.ToErr(over(t, wire.RefusalOf(fmt.Errorf("submit: %w", refusal))))
	if !errors.Is(got, &task.Error{Code: task.CodeQueueFull}) || got.Error() != refusal.Message {
		t.Errorf("got %v, want %v", got, refusal)
	}
	if m := wire.RefusalOf(errors.New("disk")); m != nil {
		t.Errorf("got %v, want nil for an error that is no refusal", m)
	}
	faulty := &task.Error{Code: task.CodeInvalidTask, Message: "the task is not valid",
		Faults: []task.Fault{{Pointer: "/image", Detail: "is missing"}}}
	if got := wire.ToError(wire.FromError(faulty)).Message; got != faulty.Error() {
		t.Errorf("got %q, want %q", got, faulty.Error())
	}
}

func TestEmptyAttributesAreReadAsNil(t *testing.T) {
	if got := wire.ToNode(&ecsv1.Node{Attributes: map[string]string{}}).Attributes; got != nil {
		t.Errorf("got %#v, want nil", got)
	}
}

// Any message that can be decoded can be converted to a task, written and read again.
func FuzzTask(f *testing.F) {
	for _, p := range pairs() {
		if v, ok := p.value.(*task.Task); ok {
			full := filler{}
			full.fill(f, p.name, reflect.ValueOf(v).Elem())
			b, err := proto.Marshal(wire.FromTask(v))
			if err != nil {
				f.Fatal(err)
			}
			f.Add(b)
		}
	}
	f.Add([]byte{0x5a, 0x00}) // an empty attempt
	f.Fuzz(func(t *testing.T, b []byte) {
		var m ecsv1.Task
		if proto.Unmarshal(b, &m) != nil {
			return
		}
		once := wire.ToTask(&m)
		twice := wire.ToTask(over(t, wire.FromTask(once)))
		if !reflect.DeepEqual(once, twice) {
			t.Errorf("got  %+v\nwant %+v", twice, once)
		}
	})
}
