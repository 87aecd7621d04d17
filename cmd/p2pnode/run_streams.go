package main

// This file keeps a running node independent of the readers of its standard output and standard error.

import (
	"io"
	"log/slog"
	"os"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/logging"
	"github.com/p2pnode/p2pnode/gossipstate/callback"
	"github.com/p2pnode/p2pnode/node"
)

// queuedStream is a standard stream whose writes never block.
type queuedStream struct {
	io.Writer
	queue  *callback.Queue
	direct io.Writer
}

// startLog puts queues in front of the standard streams, and starts the log. The streams share one queue if they lead to the same file,
// which keeps their lines in order. Otherwise one that is not read does not hold up the other.
func (a *app) startLog(cfg node.LogConfig) (*slog.Logger, *logging.Log, error) {
	errs, out := new(callback.Queue), new(callback.Queue)
	if sameFile(a.out, a.err) {
		out = errs
	}
	a.out, a.err = queuedStream{out.Writer(a.out), out, a.out}, queuedStream{errs.Writer(a.err), errs, a.err}
	log, logs, err := logging.Start(cfg, a.err, isTerminal(a.err))
	if err != nil {
		return nil, nil, err
	}
	errs.Resumed = func(dropped uint64) { callback.LogDropped(log, dropped) }
	out.Resumed = errs.Resumed
	return errs.Logger(log.Handler()), logs, nil
}

// flush gives the queued streams a limited time to be read.
func (a *app) flush() {
	for _, stream := range []io.Writer{a.out, a.err} {
		if s, ok := stream.(queuedStream); ok {
			s.queue.Flush()
		}
	}
}

// fileOf returns the file behind a standard stream, if it has one.
func fileOf(stream any) (*os.File, bool) {
	if s, ok := stream.(queuedStream); ok {
		stream = s.direct
	}
	f, ok := stream.(*os.File)
	return f, ok
}

func sameFile(a, b io.Writer) bool { return os.SameFile(statOf(a), statOf(b)) }

// statOf returns nil unless stream is an open file.
func statOf(stream io.Writer) (info os.FileInfo) {
	if f, ok := fileOf(stream); ok {
		info, _ = f.Stat()
	}
	return info
}
