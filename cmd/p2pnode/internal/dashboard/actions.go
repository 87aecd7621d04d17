package dashboard

// This file carries out what the page's buttons ask for.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/p2pnode/p2pnode/node"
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
	Value string `json:"value"`
	Job   string `json:"job"`

	Data        []byte      `json:"data"` // the value, if it need not be text
	ContentType string      `json:"content_type"`
	Expires     api.Time    `json:"expires"`
	IfVersion   *api.Uint64 `json:"if_version"` // the version that the user saw; 0 if the key was absent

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
	err := s.do(ctx, a)
	s.announceAction()
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == node.CodeVersionConflict {
		writeJSON(w, http.StatusConflict, failure{"The key has changed in the meantime.", "Nothing was written."})
		return
	}
	if err != nil {
		writeJSON(w, http.StatusUnprocessableEntity, failureOf(err))
		return
	}
	writeJSON(w, http.StatusOK, struct{}{})
}

func (s *Server) do(ctx context.Context, a action) error {
	c, release, err := s.client(a.Node, a.Topic)
	if err != nil {
		return err
	}
	defer release()
	brief, cancel := context.WithTimeout(ctx, briefTimeout)
	defer cancel()
	switch a.Name {
	case "set":
		o := api.WriteOptions{ContentType: a.ContentType, IfVersion: (*uint64)(a.IfVersion)}
		if !a.Expires.IsZero() {
			o.TTL = max(time.Until(a.Expires.Time).Round(time.Millisecond), time.Second)
		}
		if a.Data == nil {
			a.Data = []byte(a.Value)
		}
		_, err = c.Set(brief, a.Key, a.Data, o)
	case "delete":
		_, err = c.Delete(brief, a.Key, api.WriteOptions{IfVersion: (*uint64)(a.IfVersion)})
	case "cancel":
		_, err = c.CancelJob(brief, a.Job)
	case "netcheck":
		_, err = c.Netcheck(ctx, "")
	default:
		if s.cfg.Testnet == nil {
			return fmt.Errorf("there is no action %q outside a testnet", a.Name)
		}
		return doInTestnet(ctx, *s.cfg.Testnet, a)
	}
	return err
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
