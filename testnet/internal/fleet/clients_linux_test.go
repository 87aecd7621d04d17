package fleet

// This file holds the clients, which use the HTTP API of any machine that runs. Their requests may fail; what is acknowledged counts.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/consensus"
)

const (
	keyPrefix = "app/"
	ringName  = "cache"
	lockName  = "leader"

	clientPause = 300 * time.Millisecond // between two requests of a client; two cores can keep up with that
	waitTimeout = 2 * time.Second        // for the confirmation by a second node
)

func (f *fleet) startClients() {
	ctx, cancel := context.WithCancel(f.t.Context())
	var clients sync.WaitGroup
	f.stopClients = func() { cancel(); clients.Wait() }
	contend := func(m *machine) { _ = f.holdLock(ctx, m, rand.N(3*time.Second)) } // an election may be in progress
	for _, request := range []func(*machine){
		func(m *machine) { f.createKey(m, f.anyTopic(m), anyOf(lifetimes)) },
		func(m *machine) { f.changeKey(m, f.anyTopic(m)) },
		func(m *machine) { f.sendEvent(m, f.anyTopic(m)) },
		func(m *machine) { _, _ = f.appendRecord(m, 0) }, // the history has the result
		contend,
		contend,
	} {
		clients.Go(func() {
			// The pauses grow, so that a slow machine does not get more work than a fast one.
			for began := time.Now(); ctx.Err() == nil; sleep(ctx, clientPause+time.Since(began)/5) {
				var running []*machine
				f.locked(func() { running = f.matching(hasClients) })
				if len(running) > 0 {
					request(anyOf(running))
				}
			}
		})
	}
}

// lifetimes are the TTLs of new keys: none, ones that end in this step or a later one, and one that outlasts the run.
var lifetimes = []time.Duration{0, 0, 0, 2 * time.Second, 15 * time.Second, 24 * time.Hour}

func anyOf[T any](items []T) T { return items[rand.IntN(len(items))] }

func (f *fleet) anyTopic(m *machine) (topic string) {
	f.locked(func() { topic = anyOf(m.topics) })
	return topic
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// exercise makes each kind of write on each topic of m.
func (f *fleet) exercise(m *machine) {
	if m.guest {
		return
	}
	var requests sync.WaitGroup
	for _, topic := range m.topics {
		requests.Go(func() { f.createKey(m, topic, 0) })
		requests.Go(func() { f.createKey(m, topic, anyOf(lifetimes[3:])) })
		requests.Go(func() { f.changeKey(m, topic) })
		requests.Go(func() { f.sendEvent(m, topic) })
	}
	requests.Go(func() { f.useServices(m) })
	f.block("writes on "+m.name, requests.Wait)
}

// exerciseAtStart is exercise for a machine that may not have synced yet. It also overwrites keys without reading them.
func (f *fleet) exerciseAtStart(m *machine) {
	if !m.guest {
		for _, topic := range m.topics {
			f.requests.Go(func() { f.overwriteUnread(m, topic) })
		}
	}
	f.exercise(m)
}

// overwriteUnread overwrites a settled key that m may not have. That must take effect if it is confirmed.
func (f *fleet) overwriteUnread(m *machine, topic string) {
	var w *Write
	f.locked(func() {
		settled := func(last *Write) bool { return last.Time.Before(f.settled) && f.history.binding(last.Request) }
		if keys := f.changeableKeys(topic, settled); len(keys) > 0 {
			w = f.newWrite(m, topic, keys[0])
		}
	})
	if w == nil {
		return
	}
	ctx, cancel := f.requestContext()
	defer cancel()
	options := api.WriteOptions{Wait: "1", WaitTimeout: waitTimeout}
	written, err := m.client.WithTopic(topic).Set(ctx, w.Key, []byte(w.Value), options)
	if err == nil {
		f.locked(func() { w.Ack = ackOf(written.Wait, nil) })
	}
}

// newWrite records a write of a unique value. The caller holds the mutex.
func (f *fleet) newWrite(m *machine, topic, key string) *Write {
	w := &Write{Topic: topic, Key: key}
	w.Request, w.Value = f.newRequest(m, "v")
	f.history.Writes = append(f.history.Writes, w)
	return w
}

// newRequest describes a request to m, and returns a unique value for it. The caller holds the mutex.
func (f *fleet) newRequest(m *machine, prefix string) (Request, string) {
	f.serial++
	return Request{Step: f.step, Time: time.Now(), Node: m.name, Ack: Unknown}, fmt.Sprint(prefix, f.serial)
}

// requestContext does not end with the step, so that no write is in progress while the step is checked.
func (f *fleet) requestContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(f.t.Context(), *deadlineFlag)
}

// anyWait chooses whether a write waits for a second node.
func anyWait() (string, time.Duration) {
	if rand.IntN(3) == 0 {
		return "", 0
	}
	return "1", waitTimeout
}

func ackOf(wait *api.Wait, err error) Ack {
	var response *api.Error
	switch {
	case err == nil && wait != nil && wait.Seen > 0:
		return Replicated
	case err == nil, errors.As(err, &response) && response.Code == node.CodeNotSeen:
		return Stored
	}
	return Unknown
}

func (f *fleet) createKey(m *machine, topic string, ttl time.Duration) {
	w := &Write{Topic: topic}
	f.locked(func() {
		w.Request, w.Value = f.newRequest(m, "v")
		w.Key = fmt.Sprint(keyPrefix, f.serial)
		if ttl != 0 {
			w.Expires = w.Time.Add(ttl).Truncate(time.Millisecond)
		}
		f.history.Writes = append(f.history.Writes, w)
	})
	f.write(m, w, ttl)
}

// changeKey lists the keys on m and checks them. Then it overwrites, deletes or recreates one whose last write m
// shows, or several in a batch.
func (f *fleet) changeKey(m *machine, topic string) {
	ctx, cancel := f.requestContext()
	defer cancel()
	var before *process
	var settled time.Time
	f.locked(func() { before, settled = m.process, m.settled })
	read, err := readKeys(ctx, m, topic, settled)
	var writes []*Write
	f.locked(func() {
		if err != nil || before == nil || m.process != before || !m.settled.Equal(settled) {
			return
		}
		if err := f.history.CheckKeys(read); err != nil {
			f.badReading = cmp.Or(f.badReading, fmt.Errorf("a client's read at %s was wrong:\n%w", clock(read.End), err))
		}
		writes = f.planChanges(m, read)
	})
	switch {
	case len(writes) == 1:
		f.write(m, writes[0], 0)
	case len(writes) > 1:
		f.writeBatch(m, writes)
	}
}

// planChanges records the writes of changeKey. The caller holds the mutex.
func (f *fleet) planChanges(m *machine, read KeyRead) (writes []*Write) {
	keys := f.changeableKeys(read.Topic, func(last *Write) bool {
		if last.Value == "" && !last.Time.Before(read.Settled) {
			return false // an absent key shows a deletion only on a node that must have seen it
		}
		return read.Values[last.Key] == last.Value
	})
	count, batch := 1, 0
	if rand.IntN(3) == 0 {
		count, batch = 4, f.serial
	}
	for _, key := range keys[:min(count, len(keys))] {
		w := f.newWrite(m, read.Topic, key)
		if w.Batch = batch; read.Values[key] != "" && rand.IntN(2) == 0 {
			w.Value = ""
		}
		writes = append(writes, w)
	}
	return writes
}

// changeableKeys returns, in random order, the keys without a TTL whose last write is acknowledged and meets a
// condition.
func (f *fleet) changeableKeys(topic string, condition func(last *Write) bool) (keys []string) {
	for key, writes := range f.history.writesByKey(topic) {
		last := writes[len(writes)-1]
		if last.Expires.IsZero() && last.Ack != Unknown && !strings.HasPrefix(key, operatorPrefix) && condition(last) {
			keys = append(keys, key)
		}
	}
	rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	return keys
}

// writeBatch sends recorded writes as one batch, and records its result.
func (f *fleet) writeBatch(m *machine, writes []*Write) {
	ctx, cancel := f.requestContext()
	defer cancel()
	var txn api.Txn
	for _, w := range writes {
		if w.Value == "" {
			txn.Delete = append(txn.Delete, w.Key)
		} else {
			txn.Set = append(txn.Set, api.TxnSet{Key: w.Key, Value: w.Value})
		}
	}
	var options api.TxnOptions
	options.Wait, options.WaitTimeout = anyWait()
	result, err := m.client.WithTopic(writes[0].Topic).Transact(ctx, txn, options)
	f.locked(func() {
		for _, w := range writes {
			w.Ack = ackOf(result.Wait, err)
		}
	})
}

func readKeys(ctx context.Context, m *machine, topic string, settled time.Time) (KeyRead, error) {
	values, err := m.client.WithTopic(topic).List(ctx, api.ListOptions{Prefix: keyPrefix})
	read := KeyRead{Node: m.name, Topic: topic, Settled: settled, End: time.Now(), Values: map[string]string{}}
	for _, v := range values {
		read.Values[v.Key] = string(v.Value)
	}
	return read, err
}

// write sends a recorded write, and records its result.
func (f *fleet) write(m *machine, w *Write, ttl time.Duration) {
	ctx, cancel := f.requestContext()
	defer cancel()
	options := api.WriteOptions{TTL: ttl}
	options.Wait, options.WaitTimeout = anyWait()
	var written api.Written
	var err error
	if client := m.client.WithTopic(w.Topic); w.Value == "" {
		written, err = client.Delete(ctx, w.Key, options)
	} else {
		written, err = client.Set(ctx, w.Key, []byte(w.Value), options)
	}
	if err != nil && ttl != 0 {
		return // the time of expiry is not known
	}
	f.locked(func() {
		if w.Ack = ackOf(written.Wait, err); ttl != 0 {
			w.Expires = written.Expires.Time
		}
	})
}

func (f *fleet) sendEvent(m *machine, topic string) {
	ctx, cancel := f.requestContext()
	defer cancel()
	e := &Event{Topic: topic}
	f.locked(func() {
		e.Request, e.Payload = f.newRequest(m, "e")
		f.history.Events = append(f.history.Events, e)
	})
	var options api.BroadcastOptions
	options.Wait, options.WaitTimeout = anyWait()
	sent, err := m.client.WithTopic(topic).Broadcast(ctx, "news", []byte(e.Payload), options)
	f.locked(func() { e.Ack, e.Seq = ackOf(sent.Wait, err), uint64(sent.Seq) })
}

// appendRecord adds a record to the log, with a fence unless token is 0, and returns its number.
func (f *fleet) appendRecord(m *machine, token uint64) (uint64, error) {
	ctx, cancel := f.requestContext()
	defer cancel()
	a := &Append{Token: token}
	f.locked(func() {
		a.Request, a.Payload = f.newRequest(m, "r")
		f.history.Appends = append(f.history.Appends, a)
	})
	options := api.BroadcastOptions{Order: api.OrderTotal}
	if token != 0 {
		options.Fence = fmt.Sprint(lockName, ":", token)
	}
	sent, err := m.client.Broadcast(ctx, "ledger", []byte(a.Payload), options)
	if err == nil {
		f.locked(func() { a.Ack, a.Seq = Replicated, uint64(sent.Seq) })
	}
	return uint64(sent.Seq), err
}

// holdLock takes the lock on m, keeps it for a while, and writes with its token, even if the lease has been lost by then.
func (f *fleet) holdLock(ctx context.Context, m *machine, duration time.Duration) error {
	const ttl = 4 * time.Second
	campaign, cancel := context.WithTimeout(ctx, 2*ttl) // a campaign would wait for a stopped machine for ever
	defer cancel()
	lease, err := m.client.Campaign(campaign, lockName, consensus.CampaignOptions{TTL: ttl})
	if err != nil {
		return fmt.Errorf("%s: %w", m.name, err)
	}
	held := Lease{Node: m.name, Token: lease.Token(), Start: time.Now()}
	sleep(ctx, duration)
	_, err = f.appendRecord(m, held.Token)
	if held.End = time.Now(); lease.Deadline().Before(held.End) {
		held.End = lease.Deadline()
	}
	if held.Start.Before(held.End) {
		f.locked(func() { f.history.Leases = append(f.history.Leases, held) })
	}
	release, cancel := context.WithTimeout(f.t.Context(), ttl)
	defer cancel()
	return errors.Join(err, lease.Release(release))
}

// submitJob starts a job of four cells. In every second job, one cell fails.
func (f *fleet) submitJob() {
	ctx, cancel := f.requestContext()
	defer cancel()
	m := f.pick(isRunning)
	spec := api.JobSpec{Kind: api.KindExec, Program: "cell", Range: api.Range{End: 4}, Chunk: 1, Stop: "all"}
	want := Outcome{api.JobDone, []uint64{0, 1, 2, 3}}
	if f.coin() {
		spec.Payload, spec.BackoffSeconds, want = "fail", 0.05, Outcome{api.JobFailed, []uint64{1, 2, 3}}
	}
	job, err := m.client.SubmitJob(ctx, spec)
	f.must(err)
	f.history.Jobs = append(f.history.Jobs, &Job{Request{f.step, time.Now(), m.name, Stored}, job.ID, want})
}
