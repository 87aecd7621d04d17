// This file holds the framing of sync, beat and push streams.

package session

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-msgio"

	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

const (
	readAhead   = 16 << 10 // bytes buffered: enough small updates to make batch verification worthwhile
	frameMemory = wire.MaxFrame + readAhead
	reusedBytes = 1 << 10 // the largest write buffer that is kept for the next frame
)

// Framer reads and writes the length-prefixed frames of one stream. Its timeout begins again with every frame, and
// whenever a frame makes progress.
type Framer struct {
	stream  network.Stream
	source  *source       // feeds ahead
	ahead   *bufio.Reader // feeds r
	r       msgio.ReadCloser
	queued  []byte // frames that the next flush writes, with their length prefixes
	timeout time.Duration
	writeBy time.Time // the stream's write deadline
	count   func(direction string, n int)
	sent    int // bytes written, without length prefixes

	countsUnacked bool // set for a session; on other streams one goroutine reads while another writes
	window        window
	onProgress    func(bytes int) // may be nil
}

// NewFramer attaches s to service in the resource manager and reserves the memory of one frame. The caller resets s on an
// error.
func NewFramer(s network.Stream, service string, timeout time.Duration, count func(direction string, n int)) (*Framer, error) {
	if err := s.Scope().SetService(service); err != nil {
		return nil, fmt.Errorf("attaching stream to %s: %w", service, err)
	}
	if err := s.Scope().ReserveMemory(frameMemory, network.ReservationPriorityAlways); err != nil {
		return nil, fmt.Errorf("reserving memory for a frame: %w", err)
	}
	src := &source{Reader: s}
	ahead := bufio.NewReaderSize(src, readAhead)
	f := &Framer{
		stream: s, source: src, ahead: ahead, timeout: timeout, count: count,
		r: msgio.NewVarintReaderSize(ahead, wire.MaxFrame),
	}
	src.received = f.received
	return f, nil
}

// source records the stream's last read error. A failed read without one is the sender's fault.
type source struct {
	io.Reader
	err      error
	partial  int // bytes since the last unit of ackBytes
	received func(units int)
}

func (s *source) Read(b []byte) (n int, err error) {
	n, err = s.Reader.Read(b)
	s.err = err
	units := (s.partial + n) / ackBytes
	if s.partial = (s.partial + n) % ackBytes; units > 0 {
		s.received(units)
	}
	return n, err
}

// Release returns the memory that NewFramer has reserved.
func (f *Framer) Release() { f.stream.Scope().ReleaseMemory(frameMemory) }

// waiting reports whether at least part of the next frame has arrived.
func (f *Framer) waiting() bool { return f.ahead.Buffered() > 0 }

// arrived reports whether all of the next frame has arrived.
func (f *Framer) arrived() bool {
	buffered, _ := f.ahead.Peek(f.ahead.Buffered())
	size, prefix := binary.Uvarint(buffered)
	return prefix > 0 && size <= uint64(len(buffered)-prefix)
}

// Await blocks without a timeout until the next frame begins, or returns the error of the stream.
func (f *Framer) Await() error {
	if err := f.stream.SetReadDeadline(time.Time{}); err != nil {
		return err
	}
	_, err := f.ahead.Peek(1)
	return err
}

// Read passes the next frame to decode, which must not retain it. It returns wire.ErrMalformed for an invalid length prefix,
// wire.ErrTooLarge for an oversized frame, or the error of decode or of the stream.
func (f *Framer) Read(decode func([]byte) error) error {
	for acked := f.window.on; acked; {
		var err error
		if acked, err = f.takeAcks(); err != nil {
			return err
		}
	}
	if !f.arrived() { // a deadline costs a timer
		if err := f.renewReadDeadline(); err != nil {
			return err
		}
	}
	b, err := f.r.ReadMsg()
	switch {
	case errors.Is(err, msgio.ErrMsgTooLarge):
		return fmt.Errorf("%w: frame over %d bytes", wire.ErrTooLarge, wire.MaxFrame)
	case err != nil && (f.source.err == nil || f.waiting()):
		return fmt.Errorf("%w: frame length: %w", wire.ErrMalformed, err)
	case err != nil:
		return err
	}
	defer f.r.ReleaseMsg(b)
	if f.countsUnacked && !f.window.on {
		f.window.unacked = 0
	}
	f.count("in", len(b))
	return decode(b)
}

// Write sends the queued frames and then the frame b.
func (f *Framer) Write(b []byte) error {
	f.Queue(b)
	return f.flush()
}

// Queue adds the frame b to the next write. Small frames then share packets, and the receiver can verify them as a batch.
func (f *Framer) Queue(b []byte) {
	f.count("out", len(b))
	f.sent += len(b)
	f.queued = append(binary.AppendUvarint(slices.Grow(f.queued, binary.MaxVarintLen32+len(b)), uint64(len(b))), b...)
}

// flush sends the queued frames.
func (f *Framer) flush() error {
	b := f.queued
	f.queued, f.window.writing = nil, true
	defer func() { f.window.writing = false }()
	if cap(b) <= reusedBytes {
		f.queued = b[:0]
	}
	for len(b) > 0 {
		room, err := f.awaitRoom()
		if err != nil {
			return err
		}
		piece := b[:min(room, len(b))]
		if err := f.writePiece(piece); err != nil {
			return err
		}
		b = b[len(piece):]
	}
	return nil
}

func (f *Framer) writePiece(b []byte) error {
	allowance := transferTime(len(b))
	if f.countsUnacked {
		f.window.unacked += len(b)
		allowance = f.window.drainTime()
	}
	deadline := time.Now().Add(f.timeout + allowance)
	if f.countsUnacked || deadline.Sub(f.writeBy).Abs() > f.timeout/16 { // frequent pushes share one timer
		if err := f.stream.SetWriteDeadline(deadline); err != nil {
			return err
		}
		f.writeBy = deadline
	}
	_, err := f.stream.Write(b)
	return err
}

func (f *Framer) renewReadDeadline() error {
	return f.stream.SetReadDeadline(time.Now().Add(f.timeout + f.window.drainTime()))
}

func (f *Framer) progress(bytes int) {
	if f.onProgress != nil {
		f.onProgress(bytes)
	}
}

// NewWriter returns a Framer that only writes, and needs no Release.
func NewWriter(s network.Stream, timeout time.Duration, count func(direction string, n int)) *Framer {
	return &Framer{stream: s, timeout: timeout, count: count}
}
