package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/bitcoin"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/miner"
)

// miningLogPause is the time between two lines of status in a log. Mining goes on for much longer than a job.
const miningLogPause = 5 * time.Second

// miningOutput prints the blocks and the status of work mine.
type miningOutput struct {
	progress
	begun bool
	cause string // of waiting, as last shown

	checkAccess func() // warns if the network refuses the node
}

type miningLine struct {
	Type string `json:"type"` // progress or result
	miner.Status
}

type blockLine struct {
	Type string `json:"type"` // block
	miner.Outcome
}

func (o *miningOutput) status(s miner.Status) error {
	a, now := o.app, time.Now()
	o.announce(s)
	switch {
	case a.quiet:
	case a.json && now.Sub(o.last) >= progressPause:
		o.last = now
		return a.writeJSON(miningLine{"progress", s})
	case a.json:
	case a.terminal():
		width, _ := terminalSize(a.out)
		a.printf("\r\x1b[K%.*s", max(width-1, 1), miningStatus(s))
		o.drawn = true
	case now.Sub(o.last) >= miningLogPause:
		o.last = now
		a.note("%s", miningStatus(s))
	}
	return nil
}

// announce prints a message when mining begins, waits or continues.
func (o *miningOutput) announce(s miner.Status) {
	if !o.begun && s.Chain == "mainnet" {
		o.app.warn("CPUs earn nothing on mainnet", "")
	}
	o.begun = true
	switch w := s.Waiting; {
	case w != nil && w.Cause != o.cause:
		o.cause = w.Cause
		o.clear()
		o.app.warn("mining is waiting: "+plain(w.Detail), plain(w.Hint))
		o.checkAccess()
	case w == nil && o.cause != "":
		o.cause = ""
		o.clear()
		o.app.note("p2pnode: mining continues")
	}
}

func (o *miningOutput) block(b miner.Outcome) error {
	o.clear()
	switch a := o.app; {
	case a.json:
		return a.writeJSON(blockLine{"block", b})
	case !a.quiet:
		a.printf("%s\n", strings.TrimSpace(fmt.Sprintf("block %d  %s  %s  %s", b.Height, b.Hash, b.Verdict, plain(b.Reason))))
	case b.Verdict == bitcoin.Accepted:
		a.printf("%s\n", b.Hash)
	}
	if err := o.app.lost.Load(); err != nil {
		return *err
	}
	return nil
}

func (o *miningOutput) finish(s miner.Status, stateFile string) error {
	o.clear()
	if s.Pending > 0 {
		o.app.warn(count(s.Pending, "solved block")+" could not be submitted", "run the command again to submit what is saved in "+plain(stateFile))
	}
	switch {
	case !o.begun && s.Accepted == 0:
	case o.app.json:
		return o.app.writeJSON(miningLine{"result", s})
	default:
		o.app.note("%s", blockCounts(s))
	}
	return nil
}

func miningStatus(s miner.Status) string {
	speed := "0 H/s"
	if s.Rate > 0 {
		speed = strings.Replace(rate(s.Rate), "n/s", "H/s", 1)
	}
	return fmt.Sprintf("%s %d  %s  %s  %s", s.Chain, s.Height, speed, count(s.Workers, "worker"), blockCounts(s))
}

func blockCounts(s miner.Status) string {
	return fmt.Sprintf("%d accepted, %d stale, %d rejected", s.Accepted, s.Stale, s.Rejected)
}
