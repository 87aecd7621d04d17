package sim

// This file saves the memory of a process and puts it back, as a hypervisor does with a virtual machine.

import (
	"reflect"
	"slices"
	"time"
	"unsafe"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// machineImage is a running node with its disk, its memory and its timers.
type machineImage struct {
	proc   *process
	disk   volume
	memory *memoryImage
	events []event
}

// saveMachine takes a snapshot of a running node. That breaks its connections, whose other ends could not be saved with it.
func (s *Sim) saveMachine(n *node) *machineImage {
	p := n.proc
	for _, e := range n.edges {
		e.drop()
		if !e.transient {
			e.dial(0)
		}
	}
	image := &machineImage{proc: p, disk: n.disk.clone(), memory: &memoryImage{seen: map[region]bool{}}}
	image.memory.save(reflect.ValueOf(p))
	image.events = slices.DeleteFunc(slices.Clone(s.queue), func(e event) bool { return e.to != p })
	return image
}

// revertMachine replaces whatever runs on n by the saved process, which continues where it was.
func (s *Sim) revertMachine(n *node, image *machineImage) {
	s.Kill(n.index)
	p, others := image.proc, s.queue
	s.queue = nil
	for _, e := range others {
		if e.to != p {
			s.queue.push(e)
		}
	}
	image.memory.restore()
	n.proc, n.disk, n.lost = p, image.disk.clone(), true
	n.frozen, n.host, n.since = 0, hostUp, s.clock
	p.links = make([]*link, len(n.edges))
	for _, t := range p.topic {
		n.said.adopt(t, n.id)
	}
	for _, e := range image.events {
		e.at = max(e.at, s.clock)
		s.queue.push(e)
	}
	for _, e := range n.edges {
		if !e.transient {
			e.dial(0)
		}
	}
}

// memoryImage holds the contents of all that a value can reach. It restores them in place, so that closures stay valid.
type memoryImage struct {
	seen map[region]bool
	undo []func()
}

type region struct {
	start unsafe.Pointer
	kind  reflect.Type
	count int
}

// outsideMachine lists the types that belong to the network or the checks, or that never change.
var outsideMachine = []reflect.Type{
	reflect.TypeFor[*Sim](), reflect.TypeFor[*node](), reflect.TypeFor[*conn](), reflect.TypeFor[*edge](), reflect.TypeFor[*stream](),
	reflect.TypeFor[*said](), reflect.TypeFor[*wire.Verified](), reflect.TypeFor[*time.Location](), reflect.TypeFor[error](),
}

func (m *memoryImage) restore() {
	for _, undo := range m.undo {
		undo()
	}
}

// isNew reports whether the memory behind a pointer, slice or map has yet to be saved.
func (m *memoryImage) isNew(v reflect.Value, count int) bool {
	r := region{v.UnsafePointer(), v.Type(), count}
	if v.IsNil() || m.seen[r] {
		return false
	}
	m.seen[r] = true
	return true
}

// save records all that v refers to.
func (m *memoryImage) save(v reflect.Value) {
	if slices.Contains(outsideMachine, v.Type()) {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if m.isNew(v, 1) {
			saved := copyOfValue(v.Elem())
			m.undo = append(m.undo, func() { v.Elem().Set(saved) })
			m.save(saved)
		}
	case reflect.Slice:
		if m.isNew(v, v.Len()) {
			saved := reflect.AppendSlice(reflect.Zero(v.Type()), v)
			m.undo = append(m.undo, func() { reflect.Copy(v, saved) })
			m.saveElements(saved)
		}
	case reflect.Map:
		if m.isNew(v, 0) {
			m.saveMap(v)
		}
	case reflect.Interface:
		if !v.IsNil() {
			m.save(copyOfValue(v.Elem()))
		}
	case reflect.Array:
		m.saveElements(v)
	case reflect.Struct:
		for i := range v.NumField() {
			field := v.Field(i)
			m.save(reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()) // it may be unexported
		}
	}
}

func (m *memoryImage) saveElements(v reflect.Value) {
	if isNumber := v.Type().Elem().Kind() <= reflect.Complex128; isNumber {
		return
	}
	for i := range v.Len() {
		m.save(v.Index(i))
	}
}

func (m *memoryImage) saveMap(v reflect.Value) {
	var keys, values []reflect.Value
	for key, value := range v.Seq2() {
		keys, values = append(keys, copyOfValue(key)), append(values, copyOfValue(value))
	}
	m.undo = append(m.undo, func() {
		v.Clear()
		for i := range keys {
			v.SetMapIndex(keys[i], values[i])
		}
	})
	for _, part := range slices.Concat(keys, values) {
		m.save(part)
	}
}

// copyOfValue returns an addressable shallow copy.
func copyOfValue(v reflect.Value) reflect.Value {
	c := reflect.New(v.Type()).Elem()
	c.Set(v)
	return c
}
