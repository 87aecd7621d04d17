package node

import (
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/internal/addrs"
)

// subscriberEvents are what may happen to a subscription. Each leaves the subscribers of s running. The JavaScript client
// cannot run in virtual time, so gossipstate/js/test/subscribers.test.js has its rows. All nodes here share one wall
// clock, so the rows for a wrong one are in gossipstate/replica/clock_test.go.
var subscriberEvents = map[string]func(*testing.T, *simFeed){
	"subscriber starts first": func(t *testing.T, s *simFeed) {
		s.stopMembers(s.members...)
		s.subscribe()
		time.Sleep(time.Minute)
		s.requireContact(replica.ContactSyncing, s.subscribers...)
		s.startMembers(s.members...)
		s.requireCatchUp()
	},
	"member restarts": func(t *testing.T, s *simFeed) {
		s.subscribe()
		s.requireGossip()
		s.stopMembers(s.entry())
		time.Sleep(time.Minute)
		s.requireContact(s.contactWithoutEntry(), s.nonMembers()...)
		s.startMembers(s.entry())
		s.requireCatchUp()
	},
	"subscriber restarts": func(t *testing.T, s *simFeed) {
		s.subscribe()
		s.requireGossip()
		for _, sub := range s.subscribers {
			sub.crash()
			sub.start()
		}
	},
	"member stops for good": func(t *testing.T, s *simFeed) {
		s.subscribe()
		s.requireGossip()
		s.stopMembers(s.entry())
		time.Sleep(2 * time.Second)
		s.requireContact(s.contactWithoutEntry(), s.nonMembers()...)
		if len(s.members) == 1 { // no writer is left
			s.subscribers = nil
		}
	},
	"stream is reset": func(t *testing.T, s *simFeed) {
		s.subscribe()
		for round := range 6 { // pubsub itself reopens a stream only four times
			s.requireGossip()
			for _, sub := range s.subscribers {
				for _, c := range sub.host.Network().Conns() {
					for _, stream := range c.GetStreams() {
						isPubsub := strings.HasPrefix(string(stream.Protocol()), "/meshsub/")
						if isPubsub && (round == 0 || stream.Stat().Direction == network.DirInbound) {
							_ = stream.Reset()
						}
					}
				}
			}
		}
	},
	"one of two paths fails": func(t *testing.T, s *simFeed) {
		s.subscribeAndLosePath()
		s.subscribers = slices.DeleteFunc(s.subscribers, func(sub *simSubscriber) bool { return sub.kind == plain })

		s.write("after", "1")
		s.await(8*time.Second, "a member has the write", func(sub *simSubscriber) bool {
			return slices.Contains(s.nonMembers(), sub) || sub.has("after")
		})
		s.await(15*time.Second, "it has the write", func(sub *simSubscriber) bool { return sub.has("after") })
		for _, m := range s.members {
			for _, c := range m.Replica().Counts() {
				require.False(t, c.Name == replica.CountTransition && c.Label == "dead", "%s has declared a member dead", m.cfg.Node.Name)
			}
		}
	},
	"one of two connections ends": func(t *testing.T, s *simFeed) {
		s.subscribe()
		s.requireGossip()
		for _, direction := range []network.Direction{network.DirInbound, network.DirOutbound} {
			for _, sub := range s.subscribers {
				sub.connectTwice()
			}
			time.Sleep(500 * time.Millisecond)
			for _, sub := range s.nonMembers() { // it has dialled the others meanwhile, and could choose to stay with one of those
				for _, m := range s.members[:len(s.members)-1] {
					require.NoError(t, sub.host.Network().ClosePeer(m.Info().ID))
				}
			}
			time.Sleep(5 * time.Second)
			s.requireGossip()
			var staying []network.Conn
			for _, sub := range s.subscribers {
				for _, c := range sub.host.Network().ConnsToPeer(s.entry().Info().ID) {
					if c.Stat().Direction == direction {
						require.NoError(t, c.Close())
					} else {
						staying = append(staying, c)
					}
				}
			}
			s.requireGossip()
			require.Len(t, staying, len(s.subscribers))
			require.False(t, slices.ContainsFunc(staying, network.Conn.IsClosed), "the other connection has ended too")
		}
	},
	"link is slow": func(t *testing.T, s *simFeed) {
		for i := range 20 {
			value := make([]byte, 10_000)
			rand.Read(value)
			s.write(fmt.Sprint("large/", i), string(value))
		}
		s.bitsPerSecond = 128_000
		s.subscribe()
		s.await(2*time.Minute, "the first keys arrive", func(sub *simSubscriber) bool { return sub.kind == plain || sub.has("large/19") })
	},
	"same key connects twice": func(t *testing.T, s *simFeed) {
		s.subscribe()
		s.requireGossip()
		firsts := s.nonMembers() // two members with one key are a fault, which other tests cover
		var seconds []*simSubscriber
		for _, first := range firsts {
			seconds = append(seconds, s.addSubscriber(first.kind, first.key))
		}
		s.requireGossip()
		time.Sleep(time.Minute)
		s.requireGossip()
		for _, sub := range s.nonMembers() {
			require.NotContains(t, sub.contacts(), replica.ContactCutOff, sub.kind)
		}
		for _, sub := range seconds {
			sub.stop()
		}
		s.subscribers = s.subscribers[:len(s.subscribers)-len(seconds)]
	},
}

func TestSubscribersKeepReceivingAcrossNetworkEvents(t *testing.T) {
	t.Parallel()
	for _, access := range []string{openToAll, byKey, byInvite, asFeed} {
		for _, size := range []int{1, 3} {
			if size > 1 && testing.Short() {
				continue
			}
			for name, event := range subscriberEvents {
				t.Run(fmt.Sprintf("%s/%d members/%s", access, size, name), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						s := startSimFeed(t, access, size)
						event(t, s)
						s.requireGossip()
						for _, sub := range s.subscribers {
							require.NotContains(t, sub.contacts(), replica.ContactNotAdmitted, sub.kind)
						}
					})
				})
			}
		}
	}
}

// subscribeAndLosePath gives the first member two addresses, subscribes at one of them, and makes that one fail.
func (s *simFeed) subscribeAndLosePath() {
	entry, spare := s.entry(), s.nextIP()
	used, _ := addrs.IP(entry.Info().Listen[0])
	s.stopMembers(entry)
	entry.cfg.Network.Listen = append(entry.cfg.Network.Listen, quicAt(spare))
	s.lost.Store(spare, true) // so that all connect to the first address
	s.startMembers(entry)
	s.subscribe()
	s.requireGossip()
	time.Sleep(10 * time.Second)
	s.lost.Delete(spare)
	s.lost.Store(used.String(), true)
}

// Stock pubsub would forget the subscriptions of the application's own topics.
func TestFollowerClosesNoConnectionOfItsApplicationWithoutConsent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := startSimFeed(t, asFeed, 1)
		s.keepConns = true
		s.subscribeAndLosePath()
		s.subscribers = slices.DeleteFunc(s.subscribers, func(sub *simSubscriber) bool { return sub.kind != follower })
		conns := s.subscribers[0].host.Network().Conns()
		require.Len(t, conns, 1)
		s.write("after", "1")
		time.Sleep(15 * time.Second) // enough for a replacement, and less than the transport's own timeout
		require.False(t, conns[0].IsClosed())
		s.await(time.Minute, "it has the write", func(sub *simSubscriber) bool { return sub.has("after") })
	})
}
