package fleet

// This file holds the operations that change who may take part or write, and the restore on a running network.

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"time"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

// operatorPrefix begins the keys that the clients read, but leave to the operator.
const operatorPrefix = keyPrefix + "operator/"

func (f *fleet) operatorKey(name string) string { return fmt.Sprint(operatorPrefix, f.step, "/", name) }

// writeBy records a write of a key on topic main, and runs the command that makes it.
func (f *fleet) writeBy(m *machine, key, value string, args ...string) {
	w := &Write{Topic: "main", Key: key, Value: value}
	f.locked(func() {
		w.Request, _ = f.newRequest(m, "")
		f.history.Writes = append(f.history.Writes, w)
	})
	f.repeat(m, args...)
	f.locked(func() { w.Ack = Replicated })
}

// setKey writes a key, and waits until all machines without a fault show it.
func (f *fleet) setKey(m *machine, key string) {
	var value string
	f.locked(func() { _, value = f.newRequest(m, "v") })
	f.writeBy(m, key, value, "state", "set", key, value, "--wait", "1")
	f.awaitAll("key "+key, func(ctx context.Context, m *machine) error {
		read, err := readKeys(ctx, m, "main", time.Time{})
		if err == nil && read.Values[key] != value {
			return fmt.Errorf("%s has the value %q", m.name, read.Values[key])
		}
		return err
	})
}

// changeWriteRule puts existing keys under a write rule, moves the rule to another machine, and removes it.
func (f *fleet) changeWriteRule() {
	prefix := f.operatorKey("")
	first := f.pick(isRunning, except(f.authority))
	second := f.pick(isRunning, except(f.authority, first))
	for _, m := range f.matching(isRunning) {
		f.setKey(m, prefix+m.name)
	}
	f.overlap(f.authority, first, second)
	f.repeat(f.authority, "access", "grant", first.id, "--write", prefix)
	_, err := f.authority.client.Set(f.t.Context(), prefix+"refused", []byte("x"), api.WriteOptions{})
	if refusal := new(api.Error); !errors.As(err, &refusal) || refusal.Code != node.CodeNotAllowed {
		f.must(fmt.Errorf("a write against the rule gave the error %v", err))
	}
	f.setKey(first, prefix+second.name)
	f.repeat(f.authority, "access", "grant", second.id, "--write", prefix)
	f.repeat(f.authority, "access", "revoke", first.id, "--write", prefix)
	f.nextStep()
	f.overlap(f.authority)
	f.repeat(f.authority, "access", "revoke", "--write", prefix)
}

// revoke expels a running guest. The key that it wrote goes, and the key that it deleted stays deleted.
func (f *fleet) revoke() {
	written, deleted := f.operatorKey("written"), f.operatorKey("deleted")
	f.setKey(f.pick(isRunning), deleted)
	guest := f.join(role{topics: []string{"main"}, guest: true})
	f.writeBy(guest, deleted, "", "state", "del", deleted, "--wait", "1")
	f.setKey(guest, written)
	f.overlap(f.authority, guest)
	f.writeBy(f.authority, written, "", "access", "revoke", guest.id, "--yes")
	f.stop(syscall.SIGKILL, guest)
	f.record(guest, Retired)
}

// revokeKeepingKeys replaces a machine that is no longer trusted, and keeps its keys.
func (f *fleet) revokeKeepingKeys() {
	m := f.pick(isRunning, f.isOrdinary)
	f.overlap(f.authority, m)
	f.join(m.role)
	f.exercise(m)
	f.stop(f.anySignal(), m)
	f.overlap(f.authority)
	f.repeat(f.authority, "access", "revoke", m.id, "--keep-keys", "--yes")
	f.record(m, Retired)
}

// visit lets an ephemeral member write and stop. The authority retires it during a later operation.
func (f *fleet) visit() *machine {
	m := f.join(role{topics: []string{"main", "few"}, ephemeral: true})
	f.record(m, Failed)
	f.stop(syscall.SIGTERM, m)
	return m
}

// awaitEphemeralRetirements waits until the access list has no ephemeral member.
func (f *fleet) awaitEphemeralRetirements() {
	f.await("the retirement of ephemeral members", func(ctx context.Context) error {
		list, err := f.authority.client.Access(ctx)
		for _, rule := range list.Rules {
			if rule.Ephemeral {
				return fmt.Errorf("%s is still a member", f.nameOf(rule.Peer))
			}
		}
		return err
	})
}

// readmit starts an ephemeral member again after it was retired and its keys were changed, and makes it permanent.
func (f *fleet) readmit() {
	const beforeRetirement = 28 * time.Second
	m := f.visit()
	due := time.Now().Add(beforeRetirement)
	f.nextStep()
	sleep(f.t.Context(), time.Until(due))
	f.overlap(f.authority)
	f.awaitEphemeralRetirements()
	f.changeManyKeys()
	f.overlap(f.authority)
	f.record(m, Returned)
	f.launch(m)
	f.await(m.name+" to rejoin", func(ctx context.Context) error {
		list, err := f.authority.client.Access(ctx)
		for _, rule := range list.Rules {
			if rule.Ephemeral && rule.Peer == m.id {
				return nil
			}
		}
		return errors.Join(err, errors.New("it is not in the access list"))
	})
	f.awaitReady(m)
	f.run(f.authority, "access", "grant", m.id)
	m.ephemeral = false
	f.exercise(m)
}

func (f *fleet) changeManyKeys() {
	for _, m := range f.matching(isWell) {
		for _, topic := range m.topics {
			f.requests.Go(func() { f.changeKey(m, topic) })
		}
	}
	f.block("writes", f.requests.Wait)
}

// restoreLive restores a backup on the running network, which must undo none of the changes since.
func (f *fleet) restoreLive() {
	m, file := f.victim(), filepath.Join(f.dir, fmt.Sprint("backup-", f.step))
	f.overlap(m)
	f.repeat(m, "backup", file)
	f.changeManyKeys()
	f.overlap(m)
	for _, topic := range m.topics {
		f.repeat(m, "restore", file, "--topic", topic)
	}
}
