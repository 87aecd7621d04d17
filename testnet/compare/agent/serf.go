package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/hashicorp/serf/serf"

	"github.com/p2pnode/p2pnode/testnet/compare/event"
)

// runSerf runs serf with DefaultConfig, which is serf's own gossip on top of memberlist's DefaultLANConfig.
func runSerf(o options) error {
	c := serf.DefaultConfig()
	c.NodeName = o.name
	c.LogOutput = o.log
	m := memberlistConfig(o, false)
	c.MemberlistConfig = m
	events := make(chan serf.Event, 64) // guess: serf blocks when it is full, but the reader is fast
	c.EventCh = events
	go tellSerf(o.tell, events)
	s, err := serf.Create(c)
	if err != nil {
		return err
	}
	o.joined(func(addrs []string) error {
		_, err := s.Join(addrs, true)
		return err
	})
	go func() {
		for line := range o.commands {
			if err := serfCommand(s, o.tell, line); err != nil {
				fmt.Fprintln(os.Stderr, "agent:", err)
			}
		}
	}()
	return nil
}

// serfCommand sends a user event, which is not coalesced, or a query.
func serfCommand(s *serf.Serf, tell *event.Writer, line string) error {
	command, payload, _ := strings.Cut(line, " ")
	if command == event.SendCommand {
		return s.UserEvent("compare", []byte(payload), false)
	}
	response, err := s.Query("compare", []byte(payload), nil)
	if err != nil {
		return err
	}
	go func() {
		for r := range response.ResponseCh() {
			must(tell.Write(event.Event{See: event.Answer, Node: r.From, Text: payload}))
		}
	}()
	return nil
}

// serfSees maps serf's events to statuses. It omits reaping, because a reaped member was already dead or had left.
var serfSees = map[serf.EventType]event.See{
	serf.EventMemberJoin:   event.Alive,
	serf.EventMemberFailed: event.Dead,
	serf.EventMemberLeave:  event.Left,
}

func tellSerf(tell *event.Writer, events <-chan serf.Event) {
	for e := range events {
		switch e := e.(type) {
		case serf.UserEvent:
			must(tell.Write(event.Event{See: event.Message, Text: string(e.Payload)}))
		case *serf.Query:
			_ = e.Respond(nil) // the asker counts a missing answer
		case serf.MemberEvent:
			for _, m := range e.Members {
				if see, ok := serfSees[e.Type]; ok {
					must(tell.Tell(see, m.Name))
				}
			}
		}
	}
}
