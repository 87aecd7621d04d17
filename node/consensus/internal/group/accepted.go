// This file holds how a node learns the group and its voters from the published records, and remembers them.

package group

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

// acceptedFile is the name of the file that holds the accepted group.
const acceptedFile = "consensus.pin"

// acceptedGroup is the group that a node has accepted, with the newest roster that it has seen. The zero value means none.
type acceptedGroup struct {
	group, predecessor ID
	roster
	history history // as last stored
}

func (p acceptedGroup) same(q acceptedGroup) bool { return p.group == q.group && p.Index == q.Index }

// voters returns the peers of the roster, or the configured ones if there is none.
func (p acceptedGroup) voters(configured []peer.ID) []peer.ID {
	if p.Index == 0 {
		return configured
	}
	return p.peers()
}

// trusted returns the peers whose records count.
func (p acceptedGroup) trusted(configured []peer.ID) []peer.ID {
	return append(p.peers(), configured...)
}

// learn follows the records of trusted peers to the newest roster, and from a group to its successor.
func (p acceptedGroup) learn(configured []peer.ID, records map[peer.ID]record) acceptedGroup {
	left := []ID{} // guards against records that name each other as predecessors
	for again := true; again; {
		again = false
		for _, from := range p.trusted(configured) {
			r := records[from]
			newer := r.Group == p.group && r.Index > p.Index
			succeeds := r.Index > 0 && r.Group != p.group && (p.group == ID{} || r.Predecessor == p.group) && !slices.Contains(left, r.Group)
			if succeeds {
				left = append(left, p.group)
			}
			if newer || succeeds {
				p, again = acceptedGroup{group: r.Group, predecessor: r.Predecessor, roster: r.roster}, true
			}
		}
	}
	return p
}

// fault returns ErrReplaced if the accepted voters publish only unrelated groups, and ErrVotersUnknown if they publish nothing.
func (p acceptedGroup) fault(records map[peer.ID]record) error {
	held, foreign := false, false
	for _, from := range p.peers() {
		r, ok := records[from]
		if r.Index > 0 && r.Group == p.group {
			return nil
		}
		held, foreign = held || ok, foreign || r.Index > 0 && r.Group != p.predecessor
	}
	switch {
	case foreign:
		return ErrReplaced
	case p.Index > 0 && !held:
		return ErrVotersUnknown
	}
	return nil
}

// leader returns the highest term that a running voter publishes, and its leader. There is none if that peer is down or has stepped down.
func (p acceptedGroup) leader(records map[peer.ID]record, down func(peer.ID) bool) (term uint64, leader peer.ID) {
	for _, from := range p.peers() {
		r := records[from]
		if r.Group != p.group || r.Term < term || down(from) {
			continue
		}
		if r.Term > term {
			term, leader = r.Term, ""
		}
		if r.Leader != ownerOf("") {
			leader = replica.PeerOf(r.Leader)
		}
	}
	if own := records[leader]; down(leader) || own.Term == term && own.Leader != ownerOf(leader) {
		return term, ""
	}
	return term, leader
}

func readAccepted(dir string) (p acceptedGroup, err error) {
	b, err := os.ReadFile(filepath.Join(dir, acceptedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return acceptedGroup{}, nil
	}
	var ids [2]ID
	if err == nil {
		b, err = unseal(b)
	}
	if err == nil {
		b, err = cutFixed(b, &ids)
	}
	if err == nil {
		p.roster, b, err = cutRoster(b)
	}
	if err == nil && len(b) > 0 { // a file of release 0.2 has no history
		_, err = cutFixed(b, &p.history)
	}
	if err != nil {
		return acceptedGroup{}, fmt.Errorf("reading %s: %w", acceptedFile, err)
	}
	p.group, p.predecessor = ids[0], ids[1]
	return p, nil
}

// write replaces the file atomically.
func (p acceptedGroup) write(dir string) error {
	return atomicfile.Write(filepath.Join(dir, acceptedFile), seal(appendFixed(p.appendTo(appendFixed(nil, [2]ID{p.group, p.predecessor})), p.history)))
}
