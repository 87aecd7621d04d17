package dashboard

// This file runs the simulations of the page's second view. They run in this process, so they take nothing from a node.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/sim/experiment"
)

// The limits keep a slider responsive: a run of the model p2pnode takes about 2 s at 1,000 nodes (measured).
const (
	maxSimNodes     = 10_000
	maxProtocolSize = 1000 // nodes of the model p2pnode
	simTimeout      = 2 * time.Minute
)

// simConfig reads an experiment from a query. Times are in milliseconds and shares in percent, as on the sliders.
func simConfig(q url.Values) (experiment.Config, error) {
	var faults []error
	number := func(name string) int {
		n, err := strconv.ParseUint(q.Get(name), 10, 24)
		if err != nil {
			faults = append(faults, fmt.Errorf("%s must be a whole number, not %q", name, q.Get(name)))
		}
		return int(n)
	}
	cfg := experiment.DefaultConfig(experiment.Model(q.Get("model")))
	cfg.Nodes, cfg.Fanout = number("nodes"), number("fanout")
	cfg.Interval, cfg.Latency = time.Duration(number("interval"))*time.Millisecond, time.Duration(number("latency"))*time.Millisecond
	cfg.Loss, cfg.Failed = float64(number("loss"))/100, float64(number("failed"))/100
	limit := maxSimNodes
	if cfg.Model == experiment.P2PNode {
		limit, cfg.Seeds = maxProtocolSize, 1
	}
	switch {
	case len(faults) > 0:
		return cfg, errors.Join(faults...)
	case cfg.Nodes > limit:
		return cfg, fmt.Errorf("the page simulates at most %d nodes of this model; 'p2pnode sim run' allows more", limit)
	}
	return cfg, cfg.Validate()
}

// simulate runs one experiment at a time. The page cancels its request when a slider moves, which ends the experiment.
func (s *Server) simulate(w http.ResponseWriter, r *http.Request) {
	cfg, err := simConfig(r.URL.Query())
	if err != nil {
		writeJSON(w, http.StatusUnprocessableEntity, failureOf(err))
		return
	}
	select {
	case s.sims <- struct{}{}:
		defer func() { <-s.sims }()
	case <-r.Context().Done():
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), simTimeout)
	defer cancel()
	result, err := experiment.Run(ctx, cfg, func(int) {})
	if err != nil {
		writeJSON(w, http.StatusUnprocessableEntity, failure{"the simulation did not finish: " + err.Error(), "Choose fewer nodes or faults."})
		return
	}
	writeJSON(w, http.StatusOK, result)
}
