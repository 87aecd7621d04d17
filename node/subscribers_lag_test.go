package node

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/testnet/testkit/testseed"
)

const (
	slowLink   = 96_000 // bits per second
	priceBytes = 2000
)

// writePrices rewrites keys in turn for a while, at three times the rate of slowLink. Every fifth write is the time. It returns the
// greatest age of that key at sub, overall and while sub was current.
func (s *simFeed) writePrices(sub *simSubscriber, keys int, span time.Duration) (oldest, oldestCurrent time.Duration) {
	price := make([]byte, priceBytes)
	for i, end := 0, time.Now().Add(span); time.Now().Before(end); i++ {
		rand.Read(price)
		s.write(fmt.Sprint("price/", i%keys), string(price))
		if i%5 == 0 {
			s.write("clock", time.Now().Format(time.RFC3339Nano))
		}
		time.Sleep(55 * time.Millisecond)
		contact := sub.topic.Contact()
		clock, err := sub.topic.Get(s.t.Context(), "clock", "")
		require.NoError(s.t, err)
		written, err := time.Parse(time.RFC3339Nano, string(clock.Value))
		require.NoError(s.t, err)
		require.Less(s.t, contact.AsOf.Sub(written), time.Second, "it lacks a write from before AsOf")
		if oldest = max(oldest, time.Since(written)); contact.State == replica.ContactCurrent {
			oldestCurrent = max(oldestCurrent, time.Since(written))
		}
	}
	return oldest, oldestCurrent
}

func startOnSlowLink(t *testing.T, access, kind string) (*simFeed, *simSubscriber) {
	s := startSimFeed(t, access, 1)
	s.bitsPerSecond = slowLink
	sub := s.addSubscriber(kind, testseed.Key(t))
	s.requireGossip()
	s.write("clock", time.Now().Format(time.RFC3339Nano))
	s.await(time.Second, "it has the clock", func(sub *simSubscriber) bool { return sub.has("clock") })
	return s, sub
}

func (n *running) reports(t *testing.T, code, text string) bool {
	status, err := n.Status(t.Context())
	require.NoError(t, err)
	return slices.ContainsFunc(status.Problems, func(p Problem) bool { return p.Code == code && strings.Contains(p.Detail, text) })
}

func TestFollowerOnASlowLinkSkipsToTheLatestValues(t *testing.T) {
	eachFollower(t, func(t *testing.T, access, kind string) {
		const keys = 20
		const transfer = keys * priceBytes * 8 * time.Second / slowLink
		s, sub := startOnSlowLink(t, access, kind)
		s.writePrices(sub, keys, 70*time.Second) // the trickle grows to a minute
		oldest, _ := s.writePrices(sub, keys, 45*time.Second)
		require.Less(t, oldest, 4*transfer, "a copy is two transfers old when the next is complete")
		require.True(t, s.entry().reports(t, codeReadersLag, sub.host.ID().String()))

		time.Sleep(4 * time.Minute)
		require.False(t, s.entry().reports(t, codeReadersLag, ""))
		s.requireGossip()
	})
}

func TestFollowerThatCannotKeepUpIsNotCurrent(t *testing.T) {
	eachFollower(t, func(t *testing.T, access, kind string) {
		s, sub := startOnSlowLink(t, access, kind)
		oldest, oldestCurrent := s.writePrices(sub, 200, 2*time.Minute)
		require.Less(t, oldestCurrent, 30*time.Second)
		require.Less(t, oldest, 100*time.Second, "a transfer of all keys takes 33 s")
		contact := sub.topic.Contact()
		require.Equal(t, replica.ContactCutOff, contact.State)
		require.True(t, contact.Behind)
		require.NoError(t, contact.Err)
		if sub.node != nil {
			require.True(t, sub.node.reports(t, "cut-off", "cannot keep up with the changes of topic main; its copy is complete as of"))
		}
		s.await(2*time.Minute, "it catches up", func(sub *simSubscriber) bool { return sub.contact() == replica.ContactCurrent })
	})
}
