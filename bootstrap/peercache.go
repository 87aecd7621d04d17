// This file holds the peer cache file.

package bootstrap

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
)

const (
	// maxCacheBytes bounds the size of the file. maxPeers entries of the largest size take 2.3 MiB: discovery keeps
	// addresses of up to 128 bytes, in which two bytes may expand to /p2p-webrtc-direct, and one byte of a name to
	// \u0001.
	maxCacheBytes = 4 << 20
	maxCacheAddrs = 16

	// maxPeers is the maximum number of peers in a peer cache. It is a guess: one reachable peer is enough.
	maxPeers = 128

	cacheFormat = 1
)

// Peer is an entry of the peer cache: a former neighbour.
type Peer struct {
	Info     peer.AddrInfo
	Alive    time.Time // when it was last seen connected
	Failed   time.Time // time of the last failed dial; zero if there was none since it was last connected
	Failures int       // failed dials since it was last connected
	Chosen   bool      // this node selected it as a neighbour, rather than only accepting it
}

// damagedError means that a peer cache could not be parsed. The file is renamed, and the node can start without it.
type damagedError struct {
	Path  string
	Aside string // the file's new path; "" if it could not be renamed
	Err   error  // what is wrong with it
}

func (e *damagedError) Error() string {
	if e.Aside == "" {
		return fmt.Sprintf("the peer cache %s is damaged: %v", e.Path, e.Err)
	}
	return fmt.Sprintf("the peer cache %s is damaged: %v; it was renamed to %s", e.Path, e.Err, e.Aside)
}

func (e *damagedError) Unwrap() error { return e.Err }

// cacheFile is the content of the file. It is JSON so that users can read it.
type cacheFile struct {
	Format int          `json:"format"`
	Peers  []cacheEntry `json:"peers"`
}

type cacheEntry struct {
	ID       string     `json:"id"`
	Addrs    []string   `json:"addrs"`
	Alive    time.Time  `json:"alive"`
	Failed   *time.Time `json:"failed,omitempty"`
	Failures int        `json:"failures,omitempty"`
	Chosen   bool       `json:"chosen,omitempty"`
}

// ReadPeers reads a peer cache, in the order in which it was written. It returns no peers if the file does not exist.
// Times after now are treated as now. A damaged file is renamed to <path>.damaged, replacing any earlier one, and the
// error is a *damagedError. Other errors come from the file system. After any error the node can continue without
// cached peers.
func ReadPeers(path string, now time.Time) ([]Peer, error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the peer cache: %w", err)
	}
	text, err := io.ReadAll(io.LimitReader(f, maxCacheBytes+1))
	f.Close()
	if err != nil {
		return nil, fmt.Errorf("reading the peer cache: %w", err)
	}
	peers, err := decodePeers(text, now)
	if err == nil {
		return peers, nil
	}
	damaged := &damagedError{Path: path, Aside: path + ".damaged", Err: err}
	if err := os.Rename(path, damaged.Aside); err != nil {
		damaged.Aside = ""
	}
	return nil, damaged
}

func decodePeers(text []byte, now time.Time) ([]Peer, error) {
	if len(text) > maxCacheBytes {
		return nil, fmt.Errorf("it is longer than %d bytes", maxCacheBytes)
	}
	var m cacheFile
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, err
	}
	if m.Format != cacheFormat {
		return nil, fmt.Errorf("unsupported format %d, want %d", m.Format, cacheFormat)
	}
	if len(m.Peers) > maxPeers {
		return nil, fmt.Errorf("it has %d peers, the limit is %d", len(m.Peers), maxPeers)
	}
	peers := make([]Peer, 0, len(m.Peers))
	for i, p := range m.Peers {
		decoded, err := p.decode(now)
		if err != nil {
			return nil, fmt.Errorf("peer %d: %w", i+1, err)
		}
		peers = append(peers, decoded)
	}
	return peers, nil
}

func (m cacheEntry) decode(now time.Time) (Peer, error) {
	id, err := peer.Decode(m.ID)
	if err != nil {
		return Peer{}, err
	}
	if len(m.Addrs) == 0 || len(m.Addrs) > maxCacheAddrs {
		return Peer{}, fmt.Errorf("it has %d addresses, want 1 to %d", len(m.Addrs), maxCacheAddrs)
	}
	if m.Failures < 0 {
		return Peer{}, fmt.Errorf("the failure count %d is negative", m.Failures)
	}
	p := Peer{Info: peer.AddrInfo{ID: id}, Alive: past(m.Alive, now), Failures: m.Failures, Chosen: m.Chosen}
	if m.Failed != nil {
		p.Failed = past(*m.Failed, now)
	}
	for _, s := range m.Addrs {
		addr, err := ma.NewMultiaddr(s)
		if err != nil {
			return Peer{}, err
		}
		p.Info.Addrs = append(p.Info.Addrs, addr)
	}
	return p, nil
}

// past returns t, or now if t is in the future because the clock has been set back.
func past(t, now time.Time) time.Time {
	if t.After(now) {
		return now
	}
	return t
}

// WritePeers atomically replaces the peer cache with the first maxPeers peers, so a crash leaves either the old or the
// new file. The file has mode 0600.
func WritePeers(path string, peers []Peer) error {
	m := cacheFile{Format: cacheFormat, Peers: []cacheEntry{}}
	for _, p := range peers[:min(len(peers), maxPeers)] {
		m.Peers = append(m.Peers, encodePeer(p))
	}
	if err := atomicfile.Replace(path, func(w io.Writer) error {
		encoder := json.NewEncoder(w)
		encoder.SetIndent("", "\t")
		return encoder.Encode(m)
	}); err != nil {
		return fmt.Errorf("writing the peer cache: %w", err)
	}
	return nil
}

func encodePeer(p Peer) cacheEntry {
	m := cacheEntry{ID: p.Info.ID.String(), Alive: p.Alive.UTC().Truncate(time.Second), Failures: p.Failures, Chosen: p.Chosen}
	if !p.Failed.IsZero() {
		m.Failed = new(p.Failed.UTC().Truncate(time.Second))
	}
	for _, a := range p.Info.Addrs[:min(len(p.Info.Addrs), maxCacheAddrs)] {
		m.Addrs = append(m.Addrs, a.String())
	}
	return m
}
