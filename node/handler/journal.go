// This file stores which values a handler has run for, and which of its runs are unfinished.

package handler

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	journalDir = "handler-journals"
	// journalSlack is how many lines a journal may have beyond twice its records before it is rewritten (guess).
	journalSlack = 1024
)

// subject is what a run is about: a shared key, one owner's key, or the events of one author.
type subject struct {
	Key   string  `json:"key,omitzero"`
	Owner peer.ID `json:"owner,omitzero"`
}

// runRecord describes the latest run for a subject.
type runRecord struct {
	Value      string            `json:"value,omitzero"` // the hash of the key's value, or the event's ID; "" for a deleted key
	Clock      gossipstate.Clock `json:"clock,omitzero"`
	Writer     peer.ID           `json:"writer,omitzero"`
	Unfinished int               `json:"unfinished,omitzero"` // runs for this value that began and did not end
	Failed     bool              `json:"failed,omitzero"`
}

// journalLine is one line of the file, in JSON. A later line replaces an earlier one with the same subject. The line without a subject
// is the header.
type journalLine struct {
	subject
	runRecord
	Created time.Time `json:"created,omitzero"`
}

// journal is a map of records in an append-only file. A failure to write only risks repeated runs, so it is logged and the handler goes
// on. The methods are safe for concurrent use.
type journal struct {
	path string
	log  *slog.Logger

	mu      sync.Mutex // also orders the writes; only this handler waits for it
	created time.Time  // see newcomer; zero once the handler is no longer new
	records map[subject]runRecord
	file    *os.File // nil if the file must be rewritten first
	lines   int
}

// loadJournal reads the handler's journal, and reports whether it has one. Changes are stored only after a call of rewrite.
func (h *handler) loadJournal() (j *journal, found bool) {
	j = &journal{path: h.storedIn(journalDir), log: h.log, records: map[subject]runRecord{}}
	data, err := os.ReadFile(j.path)
	if errors.Is(err, fs.ErrNotExist) {
		return j, false
	}
	for text := range bytes.Lines(data) {
		var line journalLine
		switch bad := json.Unmarshal(text, &line); {
		case bad != nil && bytes.HasSuffix(text, []byte("\n")):
			err = bad
		case bad != nil: // a crash cut the last line short
		case line.subject == subject{}:
			j.created = line.Created
		default:
			j.remember(line.subject, line.runRecord)
		}
	}
	if err != nil {
		h.log.Warn("cannot read all of a handler's journal; it may run again for the same values", "file", j.path, "error", err)
	}
	return j, true
}

func (j *journal) remember(s subject, m runRecord) {
	if j.records[s] = m; m.Value == "" && m.Unfinished == 0 {
		delete(j.records, s)
	}
}

func (j *journal) get(s subject) runRecord {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.records[s]
}

func (j *journal) all() map[subject]runRecord {
	j.mu.Lock()
	defer j.mu.Unlock()
	return maps.Clone(j.records)
}

// put replaces the record of s. The change survives a crash of the process at once, and one of the machine after sync.
func (j *journal) put(s subject, m runRecord) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.remember(s, m)
	j.append(journalLine{subject: s, runRecord: m})
}

// settle records that the handler is no longer new.
func (j *journal) settle() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.created = time.Time{}
	j.append(journalLine{})
}

func (j *journal) append(line journalLine) {
	if j.file != nil {
		j.lines++
		j.check(json.NewEncoder(j.file).Encode(line))
	}
}

// sync makes all changes durable.
func (j *journal) sync() {
	j.mu.Lock()
	intact := j.file != nil && j.lines <= 2*len(j.records)+journalSlack
	if intact {
		j.check(j.file.Sync())
	}
	j.mu.Unlock()
	if !intact {
		j.rewrite()
	}
}

// rewrite replaces the file with the present records.
func (j *journal) rewrite() {
	j.mu.Lock()
	defer j.mu.Unlock()
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	err := encoder.Encode(journalLine{Created: j.created})
	for s, m := range j.records {
		err = cmp.Or(err, encoder.Encode(journalLine{subject: s, runRecord: m}))
	}
	if j.close(); err == nil {
		err = atomicfile.Write(j.path, text.Bytes())
	}
	if err == nil {
		j.file, err = os.OpenFile(j.path, os.O_WRONLY|os.O_APPEND, 0)
	}
	j.lines = len(j.records)
	j.check(err)
}

func (j *journal) check(err error) {
	if err != nil {
		j.close()
		j.log.Warn("cannot store a handler's journal; after a restart it may run again for the same values", "error", err)
	}
}

// close releases the file. The caller must hold mu, or be the journal's only user.
func (j *journal) close() {
	if j.file != nil {
		_ = j.file.Close() // every write has been checked
		j.file = nil
	}
}
