// Package deep copies the values that cross the library's API, so that the application and the node share no memory.
//
// Not a supported API: it is importable only because packages under several top-level directories use it.
package deep

import "reflect"

// Copy returns v with its own slices, maps and pointers to plain structs, as far as exported fields reach. Unexported fields,
// interfaces and pointers to structs with unexported fields stay shared: they stand for handles and errors. v must have no cycles.
func Copy[T any](v T) T {
	unshare(reflect.ValueOf(&v).Elem())
	return v
}

// unshare replaces what the settable value v refers to by copies.
func unshare(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanSet() {
				unshare(field)
			}
		}
	case reflect.Slice:
		if !v.IsNil() {
			v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
			unshareElements(v)
		}
	case reflect.Array:
		unshareElements(v)
	case reflect.Map:
		if !v.IsNil() {
			copied := reflect.MakeMapWithSize(v.Type(), v.Len())
			for key, value := range v.Seq2() {
				copied.SetMapIndex(key, pointerToCopy(value).Elem())
			}
			v.Set(copied)
		}
	case reflect.Pointer:
		if !v.IsNil() && !isHandle(v.Type().Elem()) {
			v.Set(pointerToCopy(v.Elem()))
		}
	}
}

func unshareElements(list reflect.Value) {
	if list.Type().Elem().Kind() == reflect.Uint8 {
		return
	}
	for i := range list.Len() {
		unshare(list.Index(i))
	}
}

func pointerToCopy(v reflect.Value) reflect.Value {
	copied := reflect.New(v.Type())
	copied.Elem().Set(v)
	unshare(copied.Elem())
	return copied
}

func isHandle(t reflect.Type) bool {
	if t.Kind() != reflect.Struct {
		return false
	}
	for field := range t.Fields() {
		if !field.IsExported() {
			return true
		}
	}
	return false
}
