package wire

import "strings"

// arenaChunk is the allocation size for keys and for values, in bytes. A retained entry pins the chunks of its key and value, so this
// size bounds the memory that a hostile owner can waste.
const arenaChunk = 512

// arena copies the keys and values of one update, most of which are small, into few allocations. The zero arena is
// ready to use.
type arena struct {
	text   strings.Builder
	bytes  []byte
	toText int    // bytes of small keys that expect has announced and that are not copied yet
	toCopy int    // the same for small values
	kind   string // content type of the previous entry
}

// small reports whether a field of n bytes goes into a chunk.
func small(n int) bool { return n <= arenaChunk/4 }

// expect announces a key and a value of the given sizes, in bytes.
func (a *arena) expect(key, value int) {
	if small(key) {
		a.toText += key
	}
	if small(value) {
		a.toCopy += value
	}
}

// string returns a copy of b as a string.
func (a *arena) string(b []byte) string {
	if !small(len(b)) {
		return string(b)
	}
	if a.text.Cap()-a.text.Len() < len(b) {
		a.text.Reset()
		a.text.Grow(max(len(b), min(a.toText, arenaChunk)))
	}
	a.toText -= len(b)
	start := a.text.Len()
	a.text.Write(b)
	return a.text.String()[start:]
}

// own returns a copy of b, or nil if b is empty.
func (a *arena) own(b []byte) []byte {
	if len(b) == 0 || !small(len(b)) {
		return own(b)
	}
	if cap(a.bytes)-len(a.bytes) < len(b) {
		a.bytes = make([]byte, 0, max(len(b), min(a.toCopy, arenaChunk)))
	}
	a.toCopy -= len(b)
	start := len(a.bytes)
	a.bytes = append(a.bytes, b...)
	return a.bytes[start:len(a.bytes):len(a.bytes)]
}

// contentType returns b as a string. Consecutive entries with the same content type share one string.
func (a *arena) contentType(b []byte) string {
	if string(b) != a.kind {
		a.kind = string(b)
	}
	return a.kind
}
