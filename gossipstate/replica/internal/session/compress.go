// This file compresses the frames of updates.

package session

import (
	"bytes"
	"compress/flate"
	"fmt"
	"io"
	"sync"

	"github.com/p2pnode/p2pnode/gossipstate/internal/syncer"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	// deflated is the first byte of a compressed frame. No protobuf message begins with it.
	deflated = 1
	// minDeflated is the size below which a frame is mostly a digest and a signature, which do not compress.
	minDeflated = 512
)

var deflaters = sync.Pool{New: func() any {
	w, _ := flate.NewWriter(nil, flate.DefaultCompression) // the level is valid
	return w
}}

// deflate returns the compressed form of a frame, or the frame itself if that is no longer.
func deflate(frame []byte) []byte {
	if len(frame) < minDeflated {
		return frame
	}
	w := deflaters.Get().(*flate.Writer)
	defer deflaters.Put(w)
	out := bytes.NewBuffer([]byte{deflated})
	w.Reset(out)
	if _, err := w.Write(frame); err != nil || w.Close() != nil || out.Len() >= len(frame) {
		return frame
	}
	return out.Bytes()
}

// inflate decodes a compressed frame.
func inflate(frame []byte) (wire.SyncFrame, error) {
	plain, err := io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(frame[1:])), wire.MaxFrame+1))
	switch {
	case err != nil:
		return wire.SyncFrame{}, fmt.Errorf("%w: compressed frame: %v", wire.ErrMalformed, err)
	case len(plain) > wire.MaxFrame:
		return wire.SyncFrame{}, fmt.Errorf("%w: frame that expands to over %d bytes", wire.ErrTooLarge, wire.MaxFrame)
	}
	f, err := wire.UnmarshalSyncFrame(plain)
	if err == nil && f.Update == nil {
		err = syncer.ErrUnexpectedFrame
	}
	return f, err
}
