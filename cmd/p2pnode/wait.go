package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

const (
	waitTimeout = 30 * time.Second
	waitPause   = 50 * time.Millisecond // polling interval; a poll costs the node well under a millisecond
	askPause    = 200 * time.Millisecond
)

func (a *app) waitCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "wait ready|converged|members=N|members=N+",
		Short: "Block until a condition is met",
		Long: `Block until a condition is met. The command prints nothing on success.

  ready       the node has synced with its network, or is the first node, and its store accepts writes; a voter has caught up
  converged   the node is ready, and on each of its topics, or on --topic, it is current and all live holders have the same state
  members=N   this node sees exactly N live members
  members=N+  this node sees at least N live members

The default --timeout is 30s. If it expires, the command prints the reason and exits with 7, or with 5 if members disagree.`,
		Args: exactArgs("CONDITION"),
		RunE: func(c *cobra.Command, args []string) error {
			what, number, _ := strings.Cut(args[0], "=")
			switch input.Word(what) {
			case "ready":
				return a.waitFor(c.Context(), waitPause, isReady)
			case "converged":
				return a.waitFor(c.Context(), askPause, (&convergence{topic: a.topic}).holds)
			case "members":
				digits, orMore := strings.CutSuffix(number, "+")
				n, err := input.Int[int](digits)
				if err != nil || n < 0 {
					return usageError("%q: write members=N, such as members=5, or members=N+ for at least N", args[0])
				}
				return a.waitFor(c.Context(), waitPause, (&headcount{n: n, orMore: orMore}).holds)
			default:
				return usageError("unknown condition %q%s", args[0], display.DidYouMean(what, []string{"ready", "converged", "members=N"}))
			}
		},
	}
	a.topicFlag(c.Flags())
	return c
}

// notYet explains why the awaited condition is not met. Its error is returned if the timeout expires.
type notYet struct{ err *node.Error }

func (e notYet) Error() string { return e.err.Error() }

// waitFor polls holds until it returns nil or the timeout expires. It retries after a notYet error and while no node is
// running, and returns any other error.
func (a *app) waitFor(ctx context.Context, pause time.Duration, holds func(context.Context, *api.Client) error) error {
	limited, cancel := a.deadline(ctx, waitTimeout)
	defer cancel()
	tick := time.NewTicker(pause)
	defer tick.Stop()
	var last error
	for {
		// Find the API again on each poll, because its address may be known only once the node is running.
		err := a.talk(limited, 0, holds)
		var not notYet
		switch {
		case err == nil:
			return nil
		case errors.As(err, &not):
			last = not.err
		case explain(err, a).Code == node.CodeAPINotRunning: // also if a node without an API has died here
			absent := explain(err, a)
			last = node.NewError(node.CodeTimeout, err, absent.Detail, absent.Hint)
		case limited.Err() == nil:
			return err
		}
		select {
		case <-limited.Done():
			if ctx.Err() == nil && last != nil {
				return last
			}
			return limited.Err()
		case <-tick.C:
		}
	}
}

func isReady(ctx context.Context, c *api.Client) error {
	_, err := c.Readyz(ctx)
	var answer *api.Error
	if !errors.As(err, &answer) || answer.Code != node.CodeNotReady {
		return err
	}
	why := node.NewError(node.CodeTimeout, answer, answer.Error(), "see 'p2pnode health'")
	s, err := c.Status(ctx) // unlike the probe, it may need a token, so it is optional
	if err != nil && ctx.Err() != nil {
		return err
	}
	if i := slices.IndexFunc(s.Problems, func(p api.Problem) bool { return hinders(p.Code) }); i >= 0 {
		why.Lines, why.Hint = []string{s.Problems[i].Detail}, plain(s.Problems[i].Hint)
	}
	return notYet{why}
}

const (
	namedMissing = 8           // maximum number of members named in an error
	namedEvery   = time.Second // listing the members costs the node more than counting them
)

// headcount is a number of live members to wait for.
type headcount struct {
	n      int
	orMore bool

	missing string // description of the members that are not alive
	asked   time.Time
}

func (w *headcount) holds(ctx context.Context, c *api.Client) error {
	s, err := c.Status(ctx)
	if err != nil {
		return err
	}
	alive := s.Members.Alive
	if alive == w.n || w.orMore && alive > w.n {
		return nil
	}
	why := fmt.Sprintf("%s, expected %d alive", memberCount(s.Members), w.n)
	if w.orMore {
		why = fmt.Sprintf("%s, expected at least %d alive", memberCount(s.Members), w.n)
	}
	if alive < w.n {
		if err := w.lookForMissing(ctx, c); err != nil {
			return err
		}
		why += w.missing
	}
	return notYet{node.NewError(node.CodeTimeout, nil, why, "see 'p2pnode members'")}
}

// lookForMissing asks the node for the members that are not alive, at most once per namedEvery.
func (w *headcount) lookForMissing(ctx context.Context, c *api.Client) error {
	if time.Since(w.asked) < namedEvery {
		return nil
	}
	members, err := c.Members(ctx, api.MemberFilter{})
	if err != nil {
		return err
	}
	var missing []string
	for _, m := range members {
		if m.Status != "alive" && len(missing) < namedMissing {
			missing = append(missing, fmt.Sprintf("%s is %s", firstOf(plain(m.Name), shortID(m.ID)), m.Status))
		}
	}
	w.missing, w.asked = "", time.Now()
	if len(missing) > 0 {
		w.missing = ": " + strings.Join(missing, ", ")
	}
	return nil
}

// convergence is the condition that the holders of a topic, or of each topic if it is "", have the same state.
type convergence struct {
	topic  string
	blamed string // the topic of the latest disagreement, until it has converged
}

// holds compares the state of each topic's live holders. It first requires the node to be ready, because until then the
// node may know no other holder and would trivially agree.
func (w *convergence) holds(ctx context.Context, c *api.Client) error {
	if err := isReady(ctx, c); err != nil {
		return err
	}
	topics := []string{w.topic}
	if w.topic == "" {
		self, err := c.Node(ctx)
		if err != nil {
			return err
		}
		topics = self.Topics
		if !slices.Contains(topics, "members") {
			topics = append([]string{"members"}, topics...)
		}
	}
	for _, topic := range topics {
		all, err := c.WithTopic(topic).Ask(ctx)
		hint := "see 'p2pnode state digest --all --topic " + plain(topic) + "'"
		if err != nil && ctx.Err() != nil && w.blamed == "" {
			return notYet{node.NewError(node.CodeTimeout, err, "not all members that hold topic "+plain(topic)+" answered in time", hint)}
		}
		if err != nil {
			return err
		}
		if all.Agree < all.Of {
			w.blamed = topic
			return notYet{node.NewError(node.CodeNotConverged, nil,
				fmt.Sprintf("%d of %d members agree on topic %s; not converged: %s", all.Agree, all.Of, plain(topic), strings.Join(dissenters(all), ", ")),
				hint)}
		}
		if p := all.Warning; p != nil {
			w.blamed = topic
			return notYet{node.NewError(node.CodeNotConverged, nil, plain(p.Detail), plain(p.Hint))}
		}
		if w.blamed == topic {
			w.blamed = ""
		}
	}
	return nil
}

// dissenters returns the names of the members that have a different state or could not be queried.
func dissenters(all api.Agreements) []string {
	var who []string
	for _, m := range all.Members {
		switch {
		case m.Error != "":
			who = append(who, fmt.Sprintf("%s (%s)", firstOf(plain(m.Name), shortID(m.ID)), plain(m.Error)))
		case !m.Agrees:
			who = append(who, firstOf(plain(m.Name), shortID(m.ID)))
		}
	}
	return who
}
