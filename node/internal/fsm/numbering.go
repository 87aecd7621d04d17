// This file numbers the records of the total-order log and recognises retries.

package fsm

import (
	"crypto/sha256"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// numbering is the log's part of the state. The records themselves stay in the Raft entries.
type numbering struct {
	last    uint64
	writers map[gossipstate.ID]*writer
	ids     map[idHash]uint64 // the number of each remembered ID
	order   []idHash          // the keys of ids, oldest first
}

func newNumbering() numbering {
	return numbering{writers: map[gossipstate.ID]*writer{}, ids: map[idHash]uint64{}}
}

// writer is a peer's last batch, with enough of its outcome to answer a retry.
type writer struct {
	batch         BatchID
	index         uint64 // of the entry
	after         uint64 // the last number before the batch
	added, fenced bitmap // the other messages were duplicates
	// content is the hash of the messages. It decides only the reply, so a snapshot omits it, and it is zero after a restore.
	content idHash
}

// bitmap has one bit for each message of a batch.
type bitmap [MaxBatch / 8]byte

func (b *bitmap) set(i int)      { b[i/8] |= 1 << (i % 8) }
func (b *bitmap) has(i int) bool { return b[i/8]&(1<<(i%8)) != 0 }

type idHash [16]byte

func hashID(m *Message) idHash {
	sum := sha256.Sum256([]byte(m.Name + "\x00" + m.ID))
	return idHash(sum[:16])
}

func hashMessages(messages []Message) idHash {
	sum := sha256.Sum256(appendList(nil, messages, (*Message).append))
	return idHash(sum[:16])
}

// append applies a batch. Its ID alone does not prove a retry: a client that is reverted with its memory uses IDs again.
func (n *numbering) append(e *entry, holds func(lock string, token uint64) bool, r *Result) {
	w, content := n.writers[e.from], hashMessages(e.Messages)
	switch {
	case n.loading():
		r.Reply.Status = Restoring
		return
	case w != nil && e.Batch.before(w.batch):
		r.Reply.Status = Superseded
		return
	case w != nil && e.Batch == w.batch && content != w.content:
		r.Reply.Status = Superseded
		return
	case w != nil && e.Batch == w.batch:
		r.Reply.Outcomes, r.Reply.Last = n.repeat(w, e.Messages), n.last
		return
	case w == nil && len(n.writers) >= MaxWriters:
		n.forgetOldestWriter()
	}
	w = &writer{batch: e.Batch, index: r.Reply.Index, after: n.last, content: content}
	n.writers[e.from] = w
	r.Reply.Outcomes = make([]Outcome, len(e.Messages))
	for i := range e.Messages {
		switch r.Reply.Outcomes[i] = n.add(&e.Messages[i], holds); r.Reply.Outcomes[i].Status {
		case OK:
			w.added.set(i)
		case NotHolder:
			w.fenced.set(i)
		}
	}
	r.Batch = Batch{Index: w.index, After: w.after, Last: n.last, added: w.added}
}

// add checks the ID before the fence, so that the retry of a committed record succeeds after the lock has passed on.
func (n *numbering) add(m *Message, holds func(lock string, token uint64) bool) Outcome {
	var id idHash
	if m.ID != "" {
		id = hashID(m)
		if seq, ok := n.ids[id]; ok {
			return Outcome{Duplicate, seq}
		}
	}
	if m.Lock != "" && !holds(m.Lock, m.Token) {
		return Outcome{Status: NotHolder}
	}
	if n.last++; m.ID != "" {
		if len(n.order) == MaxIDs {
			delete(n.ids, n.order[0])
			n.order = n.order[1:]
		}
		n.ids[id], n.order = n.last, append(n.order, id)
	}
	return Outcome{OK, n.last}
}

// repeat returns the outcomes of a batch that has been applied before.
func (n *numbering) repeat(w *writer, messages []Message) []Outcome {
	outcomes, seq := make([]Outcome, len(messages)), w.after
	for i := range messages {
		switch {
		case w.added.has(i):
			seq++
			outcomes[i] = Outcome{OK, seq}
		case w.fenced.has(i):
			outcomes[i] = Outcome{Status: NotHolder}
		default:
			outcomes[i] = Outcome{Duplicate, n.ids[hashID(&messages[i])]}
		}
	}
	return outcomes
}

func (n *numbering) forgetOldestWriter() {
	var oldest gossipstate.ID
	var index uint64
	for peer, w := range n.writers {
		if index == 0 || w.index < index {
			oldest, index = peer, w.index
		}
	}
	delete(n.writers, oldest)
}

// Batch locates the records that one Raft entry added to the log: those numbered from After+1 to Last.
type Batch struct {
	Index       uint64
	After, Last uint64
	added       bitmap
}

// Records returns the batch's records, given the data of its Raft entry. They refer to data.
func (b *Batch) Records(data []byte) ([]Record, error) {
	e, err := decodeEntry(data)
	if err != nil {
		p, _, err := decodePartEntry(data)
		return p.Segment.Records, err
	}
	records := make([]Record, 0, b.Last-b.After)
	for i, m := range e.Messages {
		if b.added.has(i) {
			records = append(records, Record{e.from, e.time, m.Name, m.Payload})
		}
	}
	if uint64(len(records)) != b.Last-b.After {
		return nil, ErrMalformed
	}
	return records, nil
}
