package api

// This file holds the steps before and after a write that has the parameter wait.

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/node/internal/replication"
)

// confirmation is the wait of one write.
type confirmation struct {
	s        *Server
	topic    *replica.Topic // nil if the node is not on the topic
	holders  int            // negative for all
	began    time.Time      // of the write
	deadline time.Time
}

// beginWait blocks until a write to topic can be confirmed. It returns nil if the request does not ask to wait.
func (s *Server) beginWait(ctx context.Context, topic, wait, timeout string, dryRun bool) (*confirmation, error) {
	limit, err := input.Duration(timeout)
	if err != nil || limit <= 0 || limit > maxWait {
		return nil, invalid("query.wait_timeout", timeout, "is not a duration up to 10m, such as 30s")
	}
	if wait == "" || dryRun {
		return nil, nil
	}
	c := &confirmation{s: s, topic: s.topicOrNil(topic), holders: -1, deadline: time.Now().Add(limit)}
	states := []replica.ContactState{replica.ContactCurrent}
	if wait != "all" {
		c.holders, _ = strconv.Atoi(wait) // the pattern admits digits only
		states = append(states, replica.ContactCutOff)
	}
	if c.topic != nil {
		ctx, cancel := c.limit(ctx)
		defer cancel()
		if contact, err := c.topic.AwaitContact(ctx, states...); err != nil && ctx.Err() == nil {
			return nil, s.fail(err, "")
		} else if err != nil {
			return nil, problem(node.CodeNotReady, "nothing was written, because "+contact.String(),
				replication.ContactProblem(contact).Hint)
		}
	}
	c.began = time.Now()
	return c, nil
}

// limit returns a context that ends at the deadline, or when the server stops.
func (c *confirmation) limit(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithDeadline(ctx, c.deadline)
	release := c.s.cancelAtClose(cancel)
	return ctx, func() { release(); cancel() }
}

// awaitEffect waits for the holders to store version v, and checks that txn has taken effect. The detail of an error
// begins with done.
func (c *confirmation) awaitEffect(ctx context.Context, t *replica.Topic, v gossipstate.Version, txn replica.Txn, done string,
) (*Wait, *Error) {
	seen := func(ctx context.Context, n int) (int, int, error) { return t.WaitSeen(ctx, v, n) }
	w, unseen := c.awaitHolders(ctx, seen, done)
	if unseen != nil {
		return nil, unseen
	}
	err := t.CheckEffect(ctx, txn, c.began)
	if beaten, ok := errors.AsType[*replica.BeatenError](err); ok {
		e := problem(node.CodeWriteBeaten, done+", but "+beaten.Error(), "repeat the write to overwrite that")
		e.Key = clip(beaten.Keys[0])
		return nil, e
	} else if err != nil {
		return nil, c.s.fail(err, "")
	}
	return w, nil
}

// awaitHolders calls wait, which is a method WaitSeen. The detail of an error begins with done.
func (c *confirmation) awaitHolders(ctx context.Context, wait func(context.Context, int) (int, int, error), done string,
) (*Wait, *Error) {
	ctx, cancel := c.limit(ctx)
	defer cancel()
	start := time.Now()
	seen, of, err := wait(ctx, c.holders)
	took := time.Since(start).Round(time.Millisecond)
	if err == nil {
		return &Wait{Seen: seen, Of: of, Seconds: took.Seconds()}, nil
	}
	until := "in " + took.String()
	if !errors.Is(err, context.DeadlineExceeded) {
		until = "before the node stopped"
	}
	hint := "the other members receive it once they are reachable and have disk space: p2pnode state digest --all"
	detail := fmt.Sprintf("%s, but only %d of %d members confirmed it %s", done, seen, of, until)
	if seen == of {
		hint = "no further members are alive: p2pnode members"
		if c.holders > of {
			detail += fmt.Sprintf("; the wait asked for %d, which is more than there are", c.holders)
		}
	}
	var unconfirmed []peer.ID
	if unseen, ok := errors.AsType[*replica.UnseenError](err); ok {
		unconfirmed = unseen.Missing
	}
	if missing := c.missingMembers(ctx, unconfirmed); missing != "" {
		detail += "; missing: " + missing
	}
	if p := contactWarning(c.topic); p != nil {
		detail += "; " + p.Detail
	}
	e := problem(node.CodeNotSeen, detail, hint)
	c.s.nameRefusers(ctx, e)
	return nil, e
}
