package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"time"
)

// Contact is the state of the node on the client's topic: [Current], or else "syncing", "cut-off", "not-admitted" or,
// if the node does not answer, "unreachable".
type Contact string

// Current means that the node has synced and receives changes, or that the topic has no other holder.
const Current Contact = "current"

// Both are guesses.
const (
	contactInterval = time.Second
	contactTimeout  = 5 * time.Second
)

// WatchContact yields the contact state, and then its changes. It asks the node every second. Unlike other watches, it
// also works if the node has never answered. A token with a prefix or other limits may not use it.
func (c *Client) WatchContact(ctx context.Context) iter.Seq2[Contact, error] {
	return func(yield func(Contact, error) bool) {
		var last Contact
		for {
			state, err := c.contact(ctx)
			switch {
			case ctx.Err() != nil:
				return
			case err != nil:
				yield("", err)
				return
			case state != last && !yield(state, nil):
				return
			}
			last = state
			select {
			case <-time.After(contactInterval):
			case <-ctx.Done():
			}
		}
	}
}

type topics struct {
	Topics []struct {
		Topic   string  `json:"topic"`
		Default bool    `json:"default"`
		Contact Contact `json:"contact"`
	} `json:"topics"`
}

func (c *Client) contact(ctx context.Context) (Contact, error) {
	ctx, cancel := context.WithTimeout(ctx, contactTimeout)
	defer cancel()
	var list topics
	err := c.call(ctx, request{method: http.MethodGet, path: "/v1/topics"}, &list)
	if nodeGone(err) || errors.Is(err, context.DeadlineExceeded) {
		return "unreachable", nil
	}
	if err != nil {
		return "", err
	}
	for _, t := range list.Topics {
		selected := t.Topic == c.cfg.Topic || (c.cfg.Topic == "" && t.Default)
		if selected && t.Contact != "" {
			return t.Contact, nil
		}
	}
	return "", newError("unknown-topic", nil, fmt.Sprintf("the node has no contact state for the topic %q", c.cfg.Topic),
		"join it with 'p2pnode topics join'")
}

func staleError(state string) error {
	return newError(state, nil, "the node is "+state+", so its keys may be out of date", "see 'p2pnode health'")
}
