package logging

// This file lets go-log write to any writer. Its configuration accepts only names of files and URLs.

import (
	"io"
	"net/url"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
)

const sinkScheme = "p2pnode"

// output is where the process's log goes. Like the configuration of go-log, it is global.
var output atomic.Pointer[io.Writer]

var registerSink = sync.OnceValue(func() error {
	return zap.RegisterSink(sinkScheme, func(*url.URL) (zap.Sink, error) { return sink{*output.Load()}, nil })
})

// setOutput makes w the output of go-log from its next configuration on.
func setOutput(w io.Writer) error {
	output.Store(&w)
	return registerSink()
}

type sink struct{ io.Writer }

func (sink) Sync() error  { return nil }
func (sink) Close() error { return nil }
