package fields

import (
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// leaf is a field that has no fields of its own. It may be nested in structs, pointers and slices.
type leaf struct {
	name, json string // such as Resources.Disk and resources.disk
	index      []int
}

func leavesOf[T any]() []leaf { return leaf{}.below(reflect.TypeFor[T]()) }

func (l leaf) below(typ reflect.Type) (all []leaf) {
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
		typ = typ.Elem()
	}
	if typ.Kind() != reflect.Struct || typ == reflect.TypeFor[url.URL]() {
		return []leaf{l}
	}
	for i := range typ.NumField() {
		f := typ.Field(i)
		member, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		inner := leaf{join(l.name, f.Name), join(l.json, member), append(slices.Clone(l.index), i)}
		all = append(all, inner.below(f.Type)...)
	}
	return all
}

func join(outer, inner string) string { return strings.TrimPrefix(outer+"."+inner, ".") }

// within reports whether the leaf is the JSON member of that name, or a part of it.
func (l leaf) within(member string) bool { return strings.HasPrefix(l.json+".", member+".") }

// in returns the leaf in what root points to. It creates the pointers and first elements that lead there.
func (l leaf) in(root any) reflect.Value {
	v := reflect.ValueOf(root)
	for _, i := range l.index {
		for v.Kind() != reflect.Struct {
			v = element(v)
		}
		v = v.Field(i)
	}
	return v
}

// element returns the target of a pointer or the first element of a slice, which it creates if necessary.
func element(v reflect.Value) reflect.Value {
	if v.Kind() == reflect.Pointer {
		if v.IsNil() {
			v.Set(reflect.New(v.Type().Elem()))
		}
		return v.Elem()
	}
	if v.Len() == 0 {
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
	}
	return v.Index(0)
}

func setInAny[T any](l leaf, all []T) bool {
	return slices.ContainsFunc(all, func(v T) bool { return !l.in(&v).IsZero() })
}

// fill gives v a value other than zero. Numbers get n, or as much of it as fits.
func fill(t *testing.T, v reflect.Value, n int64) {
	switch kind := v.Kind(); {
	case kind == reflect.String:
		v.SetString("x")
	case kind == reflect.Bool:
		v.SetBool(true)
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(n).Convert(v.Type()))
	case kind == reflect.Slice, kind == reflect.Pointer:
		fill(t, element(v), n)
	case v.Type() == reflect.TypeFor[url.URL]():
		v.Set(reflect.ValueOf(url.URL{Scheme: "https", Host: "x.example.com", Path: "/x"}))
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(reflect.Zero(v.Type().Key()), reflect.Zero(v.Type().Elem()))
	default:
		t.Fatalf("teach fill in test/fields/leaves_test.go to fill a %s", v.Type())
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
