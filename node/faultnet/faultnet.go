// Package faultnet injects network faults between the nodes of a testnet, in the nodes' own processes, so that it needs no root.
//
// The testnet writes a file of Rules into each node's home. A node that finds this file at its start sends its traffic to the other
// nodes through a Net, which follows the file. Nodes are told apart by the ports on which they listen.
//
// Not a supported API: it may change in any release.
package faultnet

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// File is the name of the rules in a node's home. It must be replaced atomically.
const File = "testnet-faults.json"

// Refresh is the longest time for which a node acts on old rules.
const Refresh = 100 * time.Millisecond

// Rules are the faults between one node and the others. They apply in both directions.
type Rules struct {
	Ports []int         `json:"ports"`           // of all nodes; other traffic is left alone
	Cut   []int         `json:"cut,omitempty"`   // ports of the nodes with which no packet is exchanged
	Delay time.Duration `json:"delay,omitempty"` // one way
	Loss  float64       `json:"loss,omitempty"`  // the share of packets that are dropped, below 1
}

// Net applies the rules in one node's home. It is safe for concurrent use.
type Net struct {
	file string

	mu     sync.Mutex
	rules  Rules
	info   os.FileInfo // of the file from which they were read
	readAt time.Time
}

// Open returns the Net of a node's home, or nil if the home does not belong to a testnet.
func Open(home string) *Net {
	n := &Net{file: filepath.Join(home, File)}
	if !n.read() {
		return nil
	}
	return n
}

func (n *Net) read() bool {
	n.readAt = time.Now()
	info, err := os.Stat(n.file)
	switch {
	case err != nil:
		return false
	case n.info != nil && os.SameFile(info, n.info) && info.ModTime().Equal(n.info.ModTime()) && info.Size() == n.info.Size():
		return true
	}
	var rules Rules
	if text, err := os.ReadFile(n.file); err != nil || json.Unmarshal(text, &rules) != nil {
		return false
	}
	n.rules, n.info = rules, info
	return true
}

// link is the state of the path to one port.
type link struct {
	cut   bool
	delay time.Duration
	loss  float64
}

// to returns the path to port. The file is read only when there is traffic, so an idle node pays nothing.
func (n *Net) to(port int) link {
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.readAt) >= Refresh {
		n.read() // if the testnet is being removed, the old rules stay
	}
	if !slices.Contains(n.rules.Ports, port) {
		return link{}
	}
	return link{slices.Contains(n.rules.Cut, port), n.rules.Delay, n.rules.Loss}
}

func (l link) drops() bool { return l.loss > 0 && rand.Float64() < l.loss }

// awaitPath returns once the path to port is not cut.
func (n *Net) awaitPath(ctx context.Context, port int) error {
	for n.to(port).cut {
		if err := sleep(ctx, Refresh); err != nil {
			return err
		}
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return nil
	}
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
