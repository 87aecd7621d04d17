package main

// This file starts serf and memberlist, with their LAN defaults. Neither signs nor stores anything.

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
)

// suspicionLog counts the suspicions in memberlist's log, which is the only place where it reports them.
type suspicionLog struct{ n atomic.Int64 }

func (l *suspicionLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("memberlist: Suspect ")) {
		l.n.Add(1)
	}
	return len(line), nil
}

func (l *suspicionLog) suspicions() int { return int(l.n.Load()) }

// joining makes the nodes join the first node one after another, so that each starts with the full member list. Nodes that join random
// members at the same time miss some of each other's gossip, and then wait over a minute for a periodic exchange.
var joining sync.Mutex

func lanConfig(name string, log *suspicionLog) *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name, c.BindAddr, c.BindPort, c.LogOutput = name, "127.0.0.1", 0, log
	return c
}

// serfMember sends each change as a user event.
type serfMember struct {
	listener
	suspicionLog
	serf *serf.Serf
}

func startSerf(_ context.Context, _ options, name string, seeds []string) (_ member, err error) {
	m, events := &serfMember{}, make(chan serf.Event, 64)
	go func() {
		for e := range events {
			if e, ok := e.(serf.UserEvent); ok {
				m.deliver(e.Payload)
			}
		}
	}()
	c := serf.DefaultConfig()
	c.NodeName, c.EventCh, c.LogOutput, c.MemberlistConfig = name, events, &m.suspicionLog, lanConfig(name, &m.suspicionLog)
	if m.serf, err = serf.Create(c); err == nil && len(seeds) > 0 {
		joining.Lock()
		defer joining.Unlock()
		_, err = m.serf.Join(seeds[:1], true)
	}
	return m, err
}

func (m *serfMember) addr() string { return m.serf.Memberlist().LocalNode().Address() }
func (m *serfMember) joined(_ context.Context, n int) bool {
	return m.serf.Memberlist().NumMembers() == n
}

func (m *serfMember) set(_ context.Context, key string, value []byte) error {
	return m.serf.UserEvent(key, value, false)
}

// memberlistMember uses memberlist's broadcast queue: a node queues each message when it first sees it. It is the list's Delegate.
type memberlistMember struct {
	listener
	suspicionLog
	list  atomic.Pointer[memberlist.Memberlist]
	queue memberlist.TransmitLimitedQueue
	seen  sync.Map
}

func startMemberlist(_ context.Context, _ options, name string, seeds []string) (member, error) {
	m := &memberlistMember{}
	c := lanConfig(name, &m.suspicionLog)
	c.Delegate = m
	m.queue.RetransmitMult, m.queue.NumNodes = c.RetransmitMult, func() int { return m.list.Load().NumMembers() }
	list, err := memberlist.Create(c)
	if m.list.Store(list); err == nil && len(seeds) > 0 {
		joining.Lock()
		defer joining.Unlock()
		_, err = list.Join(seeds[:1])
	}
	return m, err
}

func (m *memberlistMember) addr() string { return m.list.Load().LocalNode().Address() }
func (m *memberlistMember) joined(_ context.Context, n int) bool {
	return m.list.Load().NumMembers() == n
}

func (m *memberlistMember) set(_ context.Context, key string, value []byte) error {
	m.NotifyMsg(messageOf(key, value))
	return nil
}

func (m *memberlistMember) NotifyMsg(message []byte) {
	if _, seen := m.seen.LoadOrStore(string(message), true); !seen {
		m.queue.QueueBroadcast(&broadcast{bytes.Clone(message)})
		m.deliver(message)
	}
}

func (m *memberlistMember) GetBroadcasts(overhead, limit int) [][]byte {
	return m.queue.GetBroadcasts(overhead, limit)
}

func (m *memberlistMember) NodeMeta(int) []byte           { return nil }
func (m *memberlistMember) LocalState(bool) []byte        { return nil }
func (m *memberlistMember) MergeRemoteState([]byte, bool) {}

// broadcast is a memberlist.UniqueBroadcast.
type broadcast struct{ message []byte }

func (b *broadcast) Message() []byte                       { return b.message }
func (b *broadcast) Invalidates(memberlist.Broadcast) bool { return false }
func (b *broadcast) UniqueBroadcast()                      {}
func (b *broadcast) Finished()                             {}
