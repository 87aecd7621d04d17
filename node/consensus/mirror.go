// This file follows what the voters publish about locks and the log.

package consensus

import (
	"bytes"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wait"
	"github.com/p2pnode/p2pnode/node/consensus/internal/group"
	"github.com/p2pnode/p2pnode/node/internal/fsm"
)

// readCache is the merged content of the voters' keys. It is immutable. Within one group, service.readCache never goes back.
type readCache struct {
	group    fsm.Group                // zero while no group is known
	buckets  [fsm.Buckets]*fsm.Bucket // nil until a voter has published it
	last     uint64
	segments []*fsm.Segment
}

// after returns the published records that directly follow the number seq, if there are any.
func (p *readCache) after(seq uint64) fsm.Segment {
	for _, s := range p.segments {
		if s.After <= seq && seq < s.Last() {
			return fsm.Segment{After: seq, Records: s.Records[seq-s.After:]}
		}
	}
	return fsm.Segment{After: seq}
}

var publishedPrefixes = []string{fsm.LocksPrefix, fsm.SharedPrefix, fsm.LogKey}

// mirror keeps s.readCache up to date until ctx ends. A watch event only says that the voters' keys must be read again.
func (s *service) mirror(ctx context.Context) {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	for _, prefix := range publishedPrefixes {
		watchers.Go(func() {
			for e := range s.group.Topic().Watch(ctx, prefix) {
				if view, _ := s.group.View(); e.Kind == replica.Synced || slices.Contains(view.Voters, e.New.Owner) {
					s.written.fire()
				}
			}
		})
	}
	var decoded map[publishedKey]*published
	for {
		keysChanged := s.written.next()
		view, viewChanged := s.group.View()
		values, err := s.readPublished(ctx, view.Voters, decoded)
		if err != nil {
			return // the replica has stopped
		}
		s.updateReadCache(view.Group, decoded, values)
		decoded = values
		s.locks.fire()
		s.records.fire()
		select {
		case <-keysChanged:
		case <-viewChanged:
		case <-ctx.Done():
			return
		}
	}
}

// updateReadCache replaces the read caches and advances the watermark. A value below what is known may just be late, so the leader is asked.
func (s *service) updateReadCache(id fsm.Group, previous, values map[publishedKey]*published) {
	old, gossiped := s.gossiped.Load(), merge(id, values)
	behind := old.group != id && gossiped.last < s.group.Watermark().Last
	for key, v := range values {
		switch {
		case v == previous[key] || old.group != id:
		case v.bucket != nil && v.bucket.Group == id && old.buckets[v.number] != nil:
			behind = behind || v.bucket.Index < old.buckets[v.number].Index
		case v.log != nil && v.log.Group == id && key.key == fsm.LogKey:
			behind = behind || v.log.Last() < old.last
		}
	}
	p := *gossiped
	p.include(s.readCache.Load())
	p.include(s.queried.Load())
	mark := group.Watermark{Group: id, Last: p.last}
	for _, b := range p.buckets {
		if b != nil {
			mark.Index = max(mark.Index, b.Index)
		}
	}
	s.group.Advance(mark)
	s.gossiped.Store(gossiped)
	s.readCache.Store(&p)
	if behind {
		wait.Signal(s.verify)
	}
}

// include takes the newer buckets and head of another read cache of the same group. p must not be in use yet.
func (p *readCache) include(other *readCache) {
	if other.group != p.group {
		return
	}
	p.last = max(p.last, other.last)
	for i, b := range other.buckets {
		if b != nil && supersedes(b, p.buckets[i]) {
			p.buckets[i] = b
		}
	}
}

// supersedes reports whether b is newer than old, which may be nil, or is its complete form.
func supersedes(b, old *fsm.Bucket) bool {
	return old == nil || b.Index > old.Index || b.Index == old.Index && len(b.Holders) > len(old.Holders)
}

type publishedKey struct {
	voter peer.ID
	key   string
}

// published is one decoded key. A malformed value has neither a bucket nor a log value.
type published struct {
	data   []byte
	number int // of the bucket
	bucket *fsm.Bucket
	log    *fsm.LogValue
}

// readPublished lists the voters' keys, and decodes those that differ from the previous result.
func (s *service) readPublished(ctx context.Context, voters []peer.ID, previous map[publishedKey]*published) (map[publishedKey]*published, error) {
	all := make(map[publishedKey]*published, len(previous))
	for _, voter := range voters {
		for _, prefix := range publishedPrefixes {
			values, err := s.group.Topic().List(ctx, replica.ListOptions{Prefix: prefix, Owner: voter})
			if err != nil {
				return nil, err
			}
			for _, v := range values {
				key := publishedKey{voter, v.Key}
				if all[key] = previous[key]; all[key] == nil || !bytes.Equal(all[key].data, v.Value) {
					all[key] = s.decodePublished(v.Key, v.Value)
				}
			}
		}
	}
	return all, nil
}

func (s *service) decodePublished(key string, data []byte) *published {
	p := &published{data: data}
	digits, ok := strings.CutPrefix(key, fsm.LocksPrefix)
	if !ok {
		digits, ok = strings.CutPrefix(key, fsm.SharedPrefix)
	}
	if ok {
		number, numberErr := strconv.Atoi(digits)
		if bucket, err := fsm.DecodeBucket(number, data); err == nil && numberErr == nil && number >= 0 && number < fsm.Buckets {
			p.number, p.bucket = number, &bucket
			return p
		}
	} else if log, err := fsm.DecodeLogValue(data); err == nil {
		p.log = &log
		return p
	}
	s.malformed.Add(1)
	return p
}

// merge takes the newest version of each bucket, and the records of all voters. It ignores the values of other groups.
func merge(group fsm.Group, values map[publishedKey]*published) *readCache {
	p := &readCache{group: group}
	for _, v := range values {
		switch {
		case v.bucket != nil && v.bucket.Group == group:
			if supersedes(v.bucket, p.buckets[v.number]) {
				p.buckets[v.number] = v.bucket
			}
		case v.log != nil && v.log.Group == group:
			p.last, p.segments = max(p.last, v.log.Last()), append(p.segments, &v.log.Segment)
		}
	}
	return p
}
