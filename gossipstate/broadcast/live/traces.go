package live

// This file stores how far each author's events reach, so that subscribers get a gap for events that disappear across a restart.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/gossipstate/internal/eventlog"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// storeEvery is the shortest time between two writes of the file while events only arrive. The replica's store holds those too. A guess.
const storeEvery = 10 * time.Second

// storedTrace is the form of a eventlog.Trace in Config.TraceFile.
type storedTrace struct {
	Last     string    `json:"last"`
	Lost     string    `json:"lost,omitempty"`
	Departed time.Time `json:"departed,omitzero"`
}

func encodeTraces(traces []eventlog.Trace) []byte {
	stored := make([]storedTrace, len(traces))
	for i, t := range traces {
		stored[i] = storedTrace{Last: idOf(t.ID).String(), Departed: t.Departed.UTC()}
		if t.Lost != (eventlog.Position{}) {
			stored[i].Lost = idOf(eventlog.ID{Author: t.Author, Position: t.Lost}).String()
		}
	}
	data, _ := json.Marshal(stored) // strings and times of this era always encode
	return data
}

func decodeTraces(data []byte) ([]eventlog.Trace, error) {
	var stored []storedTrace
	if err := json.Unmarshal(data, &stored); err != nil {
		return nil, err
	}
	traces := make([]eventlog.Trace, len(stored))
	for i, s := range stored {
		var lost ID
		last, err := ParseID(s.Last)
		if err == nil && s.Lost != "" {
			lost, err = ParseID(s.Lost)
		}
		if err != nil {
			return nil, err
		}
		author, err := replica.OwnerOf(last.Author)
		if err != nil {
			return nil, err
		}
		traces[i] = eventlog.Trace{Author: author, Position: last.position(), Lost: lost.position(), Departed: s.Departed}
	}
	return traces, nil
}

// loadTraces adds the stored traces to the logs. A file that cannot be read does not stop the delivery of events.
func (b *Broadcaster) loadTraces() {
	if b.cfg.TraceFile == "" {
		return
	}
	var traces []eventlog.Trace
	data, err := os.ReadFile(b.cfg.TraceFile)
	if err == nil {
		traces, err = decodeTraces(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.cfg.Logger.Warn("cannot read the positions of event senders; subscribers may get no gap for senders that have departed",
			"file", b.cfg.TraceFile, "error", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, t := range traces {
		b.logs.Recall(t)
	}
}

// storeTraces keeps the file up to date until ctx ends, and then writes it a last time.
func (b *Broadcaster) storeTraces(ctx context.Context) {
	stored, failing := encodeTraces(nil), false
	for {
		last := ctx.Err() != nil
		b.mu.Lock()
		traces, changed := b.logs.Traces(), b.changed
		b.mu.Unlock()
		if data := encodeTraces(traces); !bytes.Equal(data, stored) {
			err := atomicfile.Write(b.cfg.TraceFile, data)
			if err == nil {
				stored = data
			} else if !failing {
				b.cfg.Logger.Warn("cannot store the positions of event senders; retrying", "error", err)
			}
			failing = err != nil
		}
		if last {
			return
		}
		if !failing {
			_ = b.await(ctx, changed)
		}
		select {
		case <-time.After(storeEvery):
		case <-b.storeNow:
		case <-ctx.Done():
		}
	}
}
