package dashboard

// This file carries out what the page's buttons ask for.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

const (
	actionTimeout = 2 * time.Minute  // for the slowest actions, a netcheck and a restart
	briefTimeout  = 30 * time.Second // for the others, which a paused node would not answer
)

// action is the body of POST /ui/api/actions. Each action reads only the fields that it needs.
type action struct {
	Name  string `json:"action"`
	Node  string `json:"node"`
	Topic string `json:"topic"`
	Key   string `json:"key"`
	Job   string `json:"job"`

	Data        []byte   `json:"data"` // the value
	ContentType string   `json:"content_type"`
	Expires     api.Time `json:"expires"`
	IfMatch     string   `json:"if_match"` // the ETag of the write that the page has shown; "" requires that the key is absent

	// Anyway replaces whatever the key holds, and keeps the expiry time and content type of that. The user has been warned of a conflict.
	Anyway  bool `json:"anyway"`
	Restore bool `json:"restore"` // Data is an earlier version, so ContentType applies even with Anyway

	Groups [][]string `json:"groups"` // of a partition
	Amount float64    `json:"amount"` // milliseconds of delay, or percent of loss
}

func (s *Server) act(w http.ResponseWriter, r *http.Request) {
	if !s.cfg.Write {
		writeJSON(w, http.StatusForbidden, failure{"This dashboard is read-only.", "Start it with 'p2pnode ui --write'."})
		return
	}
	var a action
	if !readJSON(w, r, &a) {
		return
	}
	// Closing the page must not leave a restart half done.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), actionTimeout)
	defer cancel()
	written, err := s.do(ctx, a)
	s.announceAction()
	if c, ok := errors.AsType[*conflict](err); ok {
		writeJSON(w, http.StatusConflict, c)
		return
	}
	switch {
	case unanswered(err):
		writeJSON(w, http.StatusGatewayTimeout, failure{"The node did not answer.", "It may have made the change, or make it when it continues."})
	case err != nil:
		writeJSON(w, http.StatusUnprocessableEntity, failureOf(err))
	default:
		writeJSON(w, http.StatusOK, written)
	}
}

// unanswered reports whether err leaves open what became of a request, because the node may have received it.
func unanswered(err error) bool {
	if dial, ok := errors.AsType[*net.OpError](err); ok && dial.Op == "dial" {
		return false
	}
	_, broken := errors.AsType[*api.UnreachableError](err)
	return broken || errors.Is(err, context.DeadlineExceeded)
}

// do carries out a. If that writes a key, it returns the new entry.
func (s *Server) do(ctx context.Context, a action) (written *api.Value, err error) {
	c, release, err := s.client(a.Node, a.Topic)
	if err != nil {
		return nil, err
	}
	defer release()
	brief, cancel := context.WithTimeout(ctx, briefTimeout)
	defer cancel()
	switch a.Name {
	case "set", "delete":
		return writeKey(brief, c, a)
	case "cancel":
		_, err = c.CancelJob(brief, a.Job)
	case "netcheck":
		_, err = c.Netcheck(ctx, "")
	default:
		if s.cfg.Testnet == nil {
			return nil, fmt.Errorf("there is no action %q outside a testnet", a.Name)
		}
		err = doInTestnet(ctx, *s.cfg.Testnet, a)
	}
	return nil, err
}

func doInTestnet(ctx context.Context, o testnet.Options, a action) (err error) {
	o.Deadline = actionTimeout
	switch a.Name {
	case "kill":
		_, err = testnet.Kill(ctx, o, a.Node)
	case "restart":
		_, err = testnet.Restart(ctx, o, a.Node)
	case "add":
		_, err = testnet.Add(ctx, o)
	case "pause":
		err = testnet.Pause(ctx, o, a.Node)
	case "resume":
		err = testnet.Resume(ctx, o, a.Node)
	case "partition":
		err = testnet.Partition(ctx, o, a.Groups)
	case "heal":
		err = testnet.Heal(ctx, o)
	case "delay":
		err = testnet.Delay(ctx, o, time.Duration(a.Amount*float64(time.Millisecond)))
	case "loss":
		err = testnet.Loss(ctx, o, a.Amount/100)
	default:
		err = fmt.Errorf("there is no action %q", a.Name)
	}
	return err
}

// nextAction returns a channel that is closed when the next action has ended.
func (s *Server) nextAction() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.acted
}

func (s *Server) announceAction() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.acted)
	s.acted = make(chan struct{})
}
