package members

// This file decides when a node announces the codes of its failing checks, and reads the announcements of all members.

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/internal/feature"
)

const (
	failingName = "health" // of the announcement
	maxCodes    = 8
	maxCode     = 32                        // bytes; see wire.CheckName
	maxFailing  = 20 + maxCodes*(1+maxCode) // bytes of an announcement
)

// A check must keep a new result for this long before it is announced. Both are guesses.
const (
	holdOwn = 4 * time.Second // two consecutive reviews
	// holdNetwork outlasts the forming of a network and the restart of a bootstrap peer, which make checks fail on all members at once.
	holdNetwork = time.Minute
)

// networkChecks are the checks whose result depends on other members.
var networkChecks = []string{"access", "bootstrap", "consensus", "contact", "membership", "sync", "topics"}

// debouncer turns the results of consecutive health checks into the codes to announce.
type debouncer map[string]*codeState

type codeState struct {
	failing bool      // the result to announce
	differs time.Time // since when the checks have had the other result; zero if they agree
}

// update takes the checks at now, and returns the sorted codes that count as failing.
func (d debouncer) update(checks []feature.Check, now time.Time) (codes []string) {
	holds := map[string]time.Duration{}
	for _, c := range checks {
		if c.Status != feature.CheckFail {
			continue
		}
		code := cmp.Or(c.Code, c.Name)
		if holds[code] = holdOwn; slices.Contains(networkChecks, c.Name) {
			holds[code] = holdNetwork
		}
		if d[code] == nil {
			d[code] = &codeState{}
		}
	}
	for _, code := range slices.Sorted(maps.Keys(d)) {
		hold, fails := holds[code]
		s := d[code]
		s.observe(fails, cmp.Or(hold, holdOwn), now)
		if s.failing {
			codes = append(codes, code)
		} else if !fails {
			delete(d, code)
		}
	}
	return codes[:min(len(codes), maxCodes)]
}

func (s *codeState) observe(fails bool, hold time.Duration, now time.Time) {
	switch {
	case fails == s.failing:
		s.differs = time.Time{}
	case s.differs.IsZero():
		s.differs = now
	case now.Sub(s.differs) >= hold:
		s.failing, s.differs = fails, time.Time{}
	}
}

// encodeFailing returns the announcement of a process in generation g.
func encodeFailing(g gossipstate.Generation, codes []string) string {
	if len(codes) == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(g), 10) + " " + strings.Join(codes, " ")
}

// decodeFailing returns the codes of a member that is in generation g. An announcement of an earlier process has none, so a restart
// need not withdraw it. Neither has a malformed one.
func decodeFailing(g gossipstate.Generation, value []byte) []string {
	if len(value) > maxFailing {
		return nil
	}
	generation, rest, _ := strings.Cut(string(value), " ")
	if generation != strconv.FormatUint(uint64(g), 10) {
		return nil
	}
	codes := strings.Split(rest, " ")
	if len(codes) > maxCodes || slices.ContainsFunc(codes, func(code string) bool { return wire.CheckName("code", code) != nil }) {
		return nil
	}
	return codes
}

// announcements returns the members' announcements with the given name. If owner is not "", it returns only that of owner.
func (o *Monitor) announcements(ctx context.Context, name string, owner peer.ID) (map[peer.ID][]byte, error) {
	topic, err := o.Replica.Topic(wire.Members)
	if err != nil {
		return nil, err
	}
	key := replica.AnnouncementPrefix + name
	values, err := topic.List(ctx, replica.ListOptions{Prefix: key, Owner: owner})
	all := map[peer.ID][]byte{}
	for _, v := range values {
		if v.Key == key {
			all[v.Owner] = v.Value
		}
	}
	return all, err
}

// announceFailing publishes codes, unless the other members already read the same from this node's announcement.
func (o *Monitor) announceFailing(ctx context.Context, self replica.Member, codes []string) error {
	announced, err := o.announcements(ctx, failingName, self.ID)
	if err != nil || slices.Equal(decodeFailing(self.Generation, announced[self.ID]), codes) {
		return err
	}
	if !o.failingRate.Allow() {
		return nil // a later review publishes the result that holds then
	}
	return o.Replica.Announce(ctx, failingName, encodeFailing(self.Generation, codes))
}
