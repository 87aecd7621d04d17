package fleet

// This file records what consumers, handlers and the programs of jobs have received.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
)

const consumerName = "reader"

// subscribe creates the subscribers of a machine with a new disk.
func (f *fleet) subscribe(m *machine) {
	m.consumers = nil
	for _, topic := range m.topics {
		f.addConsumer(m, topic)
	}
	if m.handlers {
		m.handler = f.newSubscriber(m, "handler", m.topics[0])
	}
}

func (f *fleet) addConsumer(m *machine, topic string) {
	_, err := m.client.WithTopic(topic).CreateConsumer(f.t.Context(), consumerName, false)
	f.must(err)
	m.consumers = append(m.consumers, f.newSubscriber(m, "consumer", topic))
}

func (f *fleet) newSubscriber(m *machine, kind, topic string) *Subscriber {
	s := &Subscriber{Name: fmt.Sprintf("the %s of topic %s on %s", kind, topic, m.name), Topic: topic, Created: f.step}
	f.history.Subscribers = append(f.history.Subscribers, s)
	return s
}

// consume reads a consumer's stream until it pauses, and acknowledges what it got.
func (f *fleet) consume(ctx context.Context, m *machine, s *Subscriber) {
	client := m.client.WithTopic(s.Topic)
	stream, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(*deadlineFlag, cancel)
	defer idle.Stop()
	var ids []string
	for d, err := range client.WatchBroadcast(stream, api.SubscribeOptions{Consumer: consumerName}) {
		if stream.Err() != nil {
			break
		}
		if err != nil {
			f.must(fmt.Errorf("%s: %w", s.Name, err))
		}
		switch {
		case d.Event != nil:
			s.Deliveries = append(s.Deliveries, f.delivery(d.ID, string(d.Event.Payload)))
		case d.Gap != nil:
			s.Deliveries = append(s.Deliveries, Delivery{Step: f.step, Author: f.nameOf(d.Gap.Author), From: uint64(d.Gap.From), To: uint64(d.Gap.To)})
		default:
			idle.Reset(time.Second)
			continue
		}
		ids = append(ids, d.ID)
		idle.Reset(5 * time.Millisecond)
	}
	for batch := range slices.Chunk(ids, 1000) {
		_, err := client.Ack(ctx, consumerName, batch...)
		f.must(err)
	}
}

// delivery describes the event with the ID AUTHOR/GENERATION/SEQ.
func (f *fleet) delivery(id, payload string) Delivery {
	author, position, _ := strings.Cut(id, "/")
	d := Delivery{Step: f.step, Author: f.nameOf(author), Payload: payload}
	_, err := fmt.Sscanf(position, "%d/%d", &d.Generation, &d.Seq)
	f.must(err)
	return d
}

// collectRuns adds the new runs of m's programs to the history, and the gaps that m has logged for its handler.
func (f *fleet) collectRuns(m *machine) {
	for line := range strings.Lines(f.newLines(m, ".runs")) {
		switch fields := strings.Fields(line); {
		case fields[0] == "event" && len(fields) == 3: // a run that a crash interrupts may have no input
			m.handler.Deliveries = append(m.handler.Deliveries, f.delivery(fields[1], fields[2]))
		case fields[0] == "job" && len(fields) == 2:
			f.history.JobRuns = append(f.history.JobRuns, JobRun{f.step, m.name, fields[1]})
		case fields[0] == "death":
			f.history.DeathRuns = append(f.history.DeathRuns, DeathRun{f.step, m.name, m.process.step, f.nameOf(fields[1])})
		}
	}
	for line := range strings.Lines(f.newLines(m, ".log")) {
		if !strings.Contains(line, "a handler may have missed triggers") {
			continue
		}
		var gap struct {
			Author      string
			First, Last uint64
		}
		f.must(json.Unmarshal([]byte(line), &gap))
		m.handler.Deliveries = append(m.handler.Deliveries, Delivery{Step: f.step, Author: f.nameOf(gap.Author), From: gap.First, To: gap.Last})
	}
}

// newLines returns the complete lines that were added to a file of m since the last call.
func (f *fleet) newLines(m *machine, suffix string) string {
	data, err := os.ReadFile(m.home + suffix)
	if !errors.Is(err, fs.ErrNotExist) {
		f.must(err)
	}
	data = data[m.offsets[suffix] : bytes.LastIndexByte(data, '\n')+1]
	m.offsets[suffix] += int64(len(data))
	return string(data)
}
