package main

// This file sends and receives user events and queries on the nodes of each contender.

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet/compare/event"
)

// payloadOf returns the payload of the event with that number.
func payloadOf(number int) string { return fmt.Sprintf("%0*d", payloadBytes, number) }

func (p *p2pNode) listen(ctx context.Context, got func(int)) error {
	subscribed := make(chan error, 2)
	go func() {
		for d, err := range p.client.WatchBroadcast(ctx, api.SubscribeOptions{}) {
			switch {
			case err != nil:
				subscribed <- err
				return
			case d.Type == api.EventSubscribed:
				subscribed <- nil
			case d.Event != nil:
				if number, err := strconv.Atoi(string(d.Event.Payload)); err == nil {
					got(number)
				}
			}
		}
	}()
	select {
	case err := <-subscribed:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (p *p2pNode) send(ctx context.Context, number int) error {
	_, err := p.client.Broadcast(ctx, "compare", []byte(payloadOf(number)), api.BroadcastOptions{})
	return err
}

func (p *p2pNode) ask(ctx context.Context, want int) (answers int, err error) {
	for a, err := range p.client.Query(ctx, "ping", nil, api.QueryOptions{}) {
		if err != nil && ctx.Err() == nil {
			return answers, err
		}
		if answers += one(err == nil && a.Reason == ""); answers == want {
			break
		}
	}
	return answers, nil
}

// agentNode is a process of the program in ./agent. It takes commands on standard input.
type agentNode struct {
	*child
	write    func(line string) error
	onEvent  atomic.Pointer[func(int)]
	onAnswer atomic.Pointer[func(query string)]
	queries  int
}

// received passes on what the process reports about user events and queries.
func (a *agentNode) received(e event.Event) {
	if f := a.onAnswer.Load(); f != nil && e.See == event.Answer {
		(*f)(e.Text)
	}
	if f := a.onEvent.Load(); f != nil && e.See == event.Message {
		if number, err := strconv.Atoi(e.Text); err == nil {
			(*f)(number)
		}
	}
}

func (a *agentNode) listen(_ context.Context, got func(int)) error {
	a.onEvent.Store(&got)
	return nil
}

func (a *agentNode) send(_ context.Context, number int) error {
	return a.write(event.SendCommand + " " + payloadOf(number))
}

func (a *agentNode) ask(ctx context.Context, want int) (int, error) {
	a.queries++
	id, complete := strconv.Itoa(a.queries), make(chan struct{})
	var answers atomic.Int64
	count := func(query string) {
		if query == id && answers.Add(1) == int64(want) {
			close(complete)
		}
	}
	a.onAnswer.Store(&count)
	if err := a.write(event.QueryCommand + " " + id); err != nil {
		return 0, err
	}
	select {
	case <-complete:
	case <-ctx.Done():
	}
	return int(answers.Load()), nil
}
