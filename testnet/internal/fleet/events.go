package fleet

import (
	"errors"
	"fmt"
	"slices"
)

// Event is a FIFO broadcast. Its retention outlasts the history.
type Event struct {
	Request
	Topic   string
	Payload string // unique in the history
	Seq     uint64 // 0 if the response did not give it
}

// Subscriber is a consumer or a handler with a stored position.
type Subscriber struct {
	Name       string
	Topic      string
	Created    int // it must get the events of all later steps
	Deliveries []Delivery
}

// Delivery is an event or a gap that a subscriber got, or a rewind.
type Delivery struct {
	Step            int
	Author          string
	Payload         string // "" in a gap
	Generation, Seq uint64
	From, To        uint64 // the events that a gap stands for; 0 if they are unknown
	Rewind          bool   // the stored position may have gone back here, so that events may be repeated
}

// CheckEvents reports the events that s got twice, out of order or without anybody sending them, and those that it did not get. A gap
// stands in for an event only if the author has had an incident since.
func (h *History) CheckEvents(s *Subscriber) error {
	errs := []error{checkOrder(s)}
	got := map[string]bool{}
	for _, d := range s.Deliveries {
		got[d.Payload] = true
	}
	authors := map[string]string{}
	for _, e := range h.Events {
		if e.Topic != s.Topic {
			continue
		}
		authors[e.Payload] = e.Node
		if got[e.Payload] || e.Step <= s.Created || !h.binding(e.Request) {
			continue
		}
		what := fmt.Sprintf("%s (event %d of %s in step %d at %s, %s)", e.Payload, e.Seq, e.Node, e.Step, clock(e.Time), e.Ack)
		switch {
		case !slices.ContainsFunc(s.Deliveries, e.inGap):
			errs = append(errs, fmt.Errorf("%s got neither a gap nor %s", s.Name, what))
		case !slices.ContainsFunc(h.Incidents, func(i Incident) bool { return i.Node == e.Node && i.Step >= e.Step }):
			errs = append(errs, fmt.Errorf("%s got a needless gap instead of %s", s.Name, what))
		}
	}
	for _, d := range s.Deliveries {
		if d.Payload != "" && authors[d.Payload] != d.Author {
			errs = append(errs, fmt.Errorf("%s got %s, which %s never sent on that topic", s.Name, d.Payload, d.Author))
		}
	}
	return errors.Join(errs...)
}

// inGap reports whether d is a gap that covers e.
func (e *Event) inGap(d Delivery) bool {
	return d.Payload == "" && d.Author == e.Node && d.Step >= e.Step && (d.From == 0 || e.Seq == 0 || d.From <= e.Seq && e.Seq <= d.To)
}

// checkOrder verifies that the events of each generation of an author arrive once and in order.
func checkOrder(s *Subscriber) error {
	type source struct {
		author     string
		generation uint64
	}
	last := map[source]uint64{}
	for _, d := range s.Deliveries {
		switch from := (source{d.Author, d.Generation}); {
		case d.Rewind:
			clear(last)
		case d.Payload == "":
		case d.Seq <= last[from]:
			return fmt.Errorf("%s got event %d of %s after event %d, in step %d", s.Name, d.Seq, d.Author, last[from], d.Step)
		default:
			last[from] = d.Seq
		}
	}
	return nil
}
