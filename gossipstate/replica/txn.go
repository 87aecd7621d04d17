// This file holds transactions: atomic writes whose mutations depend on the state at the moment of their commit.

package replica

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
)

// MaxTxnKeys limits the sets, deletions, pruned keys and conditions of one Txn together. The node does nothing else while it signs a
// transaction; BenchmarkStateApply in package testnet measures that time.
const MaxTxnKeys = 100_000

// ErrTxnTooLarge is returned for a transaction that exceeds MaxTxnKeys.
var ErrTxnTooLarge = fmt.Errorf("a transaction may set, delete and check at most %d keys", MaxTxnKeys)

// Txn describes one atomic write. A key may appear only once in Set and Delete together.
type Txn struct {
	// If holds the conditions. They are checked against this node's copy only, so two nodes can both pass the same condition.
	If []Condition
	// Set holds the values to write. A key that already has its value is not rewritten, unless it has or gets a time to live, or is
	// about to be lost because its writer has left a network that is not trusted.
	Set []TxnSet
	// Delete holds the keys to delete. Absent keys are ignored.
	Delete []string
	// Prune, if not empty, also deletes the keys with this prefix that are not in Set: shared keys, and this node's own under "~/".
	Prune string
	// PruneAfter and PruneLimit restrict Prune to the keys after that one, and to the first so many of them. 0 is no limit.
	PruneAfter string
	PruneLimit int
	// DryRun makes all checks and returns the result, but writes nothing.
	DryRun bool
}

// Condition requires that Key has the given clock. The clock of an absent key is 0.
type Condition struct {
	Key   string
	Clock gossipstate.Clock
}

// TxnSet is one value of a Txn.
type TxnSet struct {
	Key         string
	Value       []byte
	TTL         time.Duration // at least a second; 0 means no expiry
	ContentType string
	TypeGuessed bool // a different ContentType alone is no reason to rewrite the key
}

// TxnResult lists, in sorted order, the keys that a Txn has changed.
type TxnResult struct {
	Created, Updated, Deleted []string
	Unchanged                 int                 // keys of Set that were not rewritten
	Version                   gossipstate.Version // of this node's state afterwards, for WaitSeen; 0 if it has never written
	PeersSent                 int                 // as in Written
}

// Transact checks the conditions of txn, compares it with the state and writes the difference as Write does. No other change, local or
// remote, comes between these steps. It returns the errors of Set, and ErrTxnTooLarge.
func (t *Topic) Transact(ctx context.Context, txn Txn) (TxnResult, error) {
	x, err := newTransaction(txn)
	if err != nil {
		return TxnResult{}, err
	}
	if err := t.awaitWritable(ctx); err != nil {
		return TxnResult{}, err
	}
	if _, err := t.commitWrite(ctx, &ownWrite{txn: x, done: make(chan struct{})}); err != nil {
		return TxnResult{}, err
	}
	slices.Sort(x.result.Created)
	slices.Sort(x.result.Updated)
	slices.Sort(x.result.Deleted)
	return x.result, nil
}

// transaction is a Txn on its way through the loop.
type transaction struct {
	Txn
	named  map[string]bool // the keys of Set and Delete
	result TxnResult
}

// newTransaction makes the checks that need no state.
func newTransaction(txn Txn) (*transaction, error) {
	if len(txn.If)+len(txn.Set)+len(txn.Delete) > MaxTxnKeys {
		return nil, ErrTxnTooLarge
	}
	keys := slices.Clone(txn.Delete)
	for _, s := range txn.Set {
		if err := checkTTL(s.Key, s.TTL); err != nil {
			return nil, err
		}
		keys = append(keys, s.Key)
	}
	x := &transaction{Txn: txn, named: make(map[string]bool, len(keys))}
	for _, key := range keys {
		if x.named[key] {
			return nil, &gossipstate.KeyError{Key: key, Reason: "it appears twice in the transaction"}
		}
		x.named[key] = true
	}
	return x, nil
}

// commit runs in the loop.
func (x *transaction) commit(t *loop, tt *topicState, now time.Time) error {
	if err := tt.checkJoined(); err != nil {
		return err
	}
	for _, c := range x.If {
		if err := tt.checkCondition(precondition{clock: &c.Clock}, []gossipstate.Mutation{{Key: c.Key}}); err != nil {
			return err
		}
	}
	mutations, err := x.deletions(tt)
	if err != nil {
		return err
	}
	mutations = append(mutations, x.sets(t, tt, now)...)
	if err := t.checkWrite(tt.Name, mutations); err != nil {
		return err
	}
	if len(x.If) == 0 {
		t.view.MarkUnconditional(mutations)
	}
	if x.DryRun || tt.Own().MayEvict(t.view.Quota(tt.Topic), mutations) {
		mutations, err = t.holder.FitQuota(tt.Topic, mutations, now)
	}
	if err == nil && !x.DryRun && len(mutations) > 0 {
		err = t.holder.Write(tt.Topic, mutations, now)
	}
	own, _, _ := tt.State.Digest(tt.Self)
	x.result.Version = own.Version
	return err
}

// sets returns the mutations for Set, and records them in the result.
func (x *transaction) sets(t *loop, tt *topicState, now time.Time) (mutations []gossipstate.Mutation) {
	for _, s := range x.Set {
		switch old := tt.Read(s.Key, tt.Self); {
		case !old.Live():
			x.result.Created = append(x.result.Created, s.Key)
		case s.matches(old.Entry) && (t.r.trusted() || !t.view.GoneFrom(old.Owner, tt.Name)):
			x.result.Unchanged++
			continue
		default:
			x.result.Updated = append(x.result.Updated, s.Key)
		}
		mutations = append(mutations, gossipstate.Mutation{
			Key: s.Key, Value: slices.Clone(s.Value), ContentType: s.ContentType, Expires: expiresAt(now, s.TTL),
		})
	}
	return mutations
}

func (s *TxnSet) matches(e *gossipstate.Entry) bool {
	return s.TTL == 0 && e.Expires == 0 && bytes.Equal(s.Value, e.Value) && (s.TypeGuessed || s.ContentType == e.ContentType)
}

// deletions returns the mutations for Delete and Prune, and records them in the result.
func (x *transaction) deletions(tt *topicState) (mutations []gossipstate.Mutation, err error) {
	keys := slices.DeleteFunc(slices.Clone(x.Delete), func(key string) bool { return !tt.Read(key, tt.Self).Live() })
	if x.Prune != "" {
		named := len(keys)
		for rec := range tt.State.Scan(x.Prune, x.PruneAfter) {
			if x.PruneLimit > 0 && len(keys)-named == x.PruneLimit {
				break
			}
			if rec.Entry.Key == x.PruneAfter || x.named[rec.Entry.Key] || !tt.prunable(rec) {
				continue
			}
			if keys = append(keys, rec.Entry.Key); len(x.If)+len(x.Set)+len(keys) > MaxTxnKeys {
				return nil, ErrTxnTooLarge
			}
		}
	}
	for _, key := range keys {
		mutations = append(mutations, gossipstate.Mutation{Key: key, Delete: true})
	}
	x.result.Deleted = keys
	return mutations, nil
}

// prunable reports whether rec is a value that this node can delete and that belongs to no job or layer.
func (tt *topicState) prunable(rec gossipstate.Record) bool {
	key := rec.Entry.Key
	own := rec.Owner == tt.Self && strings.HasPrefix(key, gossipstate.OwnedPrefix) && !strings.HasPrefix(key, gossipstate.LayerPrefix)
	return (own || gossipstate.Shared(tt.Name, key)) && tt.State.Visible(rec).Live()
}
