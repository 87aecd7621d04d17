package api

// This file reuses the buffers that hold the JSON of responses.

import (
	"bytes"
	"sync"
)

// maxPooled is the capacity of the largest buffer that is reused. A full page of small values takes under 1 MiB.
const maxPooled = 2 << 20

var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// takeBuffer returns an empty buffer.
func takeBuffer() *bytes.Buffer { return buffers.Get().(*bytes.Buffer) }

// returnBuffer lets another caller reuse b. Nothing may refer to its bytes any longer.
func returnBuffer(b *bytes.Buffer) {
	if b.Cap() <= maxPooled {
		b.Reset()
		buffers.Put(b)
	}
}
