// Package event only supports benchmarks. It defines how an agent of the comparison reports to its runner: one line of
// JSON per event on standard output,
//
//	{"see":"alive","node":"n3"}
//	{"see":"dead","node":"n3"}
//
// in the order in which its library reported them. Events have no timestamps: the runner takes the time when it reads a
// line, in the same way for every contender.
package event

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"sync"
)

// See is the status that one node assigns to another.
type See string

// Member statuses. Not every contender reports all of them: those that follow SWIM do not report suspicions.
const (
	Alive   See = "alive"
	Suspect See = "suspect"
	Dead    See = "dead" // declared dead by the observer or another node
	Left    See = "left" // the node announced its own departure
)

// What else an agent may report.
const (
	Message See = "message" // it has delivered the user event whose payload is Text
	Answer  See = "answer"  // Node has answered its query whose payload is Text
)

// The commands that an agent reads from standard input, one in a line, each followed by a space and a payload.
const (
	SendCommand  = "send"
	QueryCommand = "query"
)

// Event reports that the sender now sees the node named Node, which may be itself, with the status See.
type Event struct {
	See  See    `json:"see"`
	Node string `json:"node"`
	Text string `json:"text,omitempty"`
}

// OfMember reports whether e is about the status of a member.
func (e Event) OfMember() bool { return e.See != Message && e.See != Answer }

// maxLine is the maximum length of a line in bytes. Names are short.
const maxLine = 4096

// Writer writes events. It is safe for concurrent use. Create one with NewWriter.
type Writer struct {
	mu  sync.Mutex
	enc *json.Encoder
}

// NewWriter returns a Writer that calls w.Write once per event.
func NewWriter(w io.Writer) *Writer { return &Writer{enc: json.NewEncoder(w)} }

// Tell writes an event about the status of a member.
func (w *Writer) Tell(see See, node string) error { return w.Write(Event{See: see, Node: node}) }

// Write writes one event.
func (w *Writer) Write(e Event) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.enc.Encode(e)
}

// Read calls each for every event in r. It returns nil at the end of r.
func Read(r io.Reader, each func(Event)) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 0, maxLine), maxLine)
	for lines.Scan() {
		var e Event
		if err := json.Unmarshal(lines.Bytes(), &e); err != nil {
			return fmt.Errorf("event %q: %w", lines.Text(), err)
		}
		switch e.See {
		case Alive, Suspect, Dead, Left, Message, Answer:
		default:
			return fmt.Errorf("event %q: unknown", lines.Text())
		}
		each(e)
	}
	return lines.Err()
}
