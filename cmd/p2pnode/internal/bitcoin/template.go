package bitcoin

// This file fetches and checks block templates.

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/btcsuite/btcd/chainhash/v2"
	"github.com/btcsuite/btcd/wire/v2"

	"github.com/p2pnode/p2pnode/nonce"
	"github.com/p2pnode/p2pnode/nonce/sha256d"
)

// rules are the soft forks that this package's blocks comply with.
var rules = []string{"segwit", "csv", "taproot"}

// Template is the material for the next block. It is immutable.
type Template struct {
	Height     int
	Parent     chainhash.Hash
	Target     nonce.Target
	LongPollID string    // "" if the node has no long polls
	Expires    time.Time // zero: never
	Revokes    bool      // blocks from earlier templates are no longer wanted

	reply   templateReply
	bits    uint32
	aux     []byte // for the coinbase's script
	txs     []*wire.MsgTx
	witness bool // blocks need a witness commitment
}

// templateReply is the result of getblocktemplate.
type templateReply struct {
	Version                            int32
	Rules                              []string
	PreviousBlockHash, Bits, Target    string
	Height                             int32
	CurTime, MinTime                   uint32
	Expires                            int32
	CoinbaseValue                      *int64
	CoinbaseAux                        map[string]string
	Transactions                       []transactionReply
	SizeLimit, WeightLimit, SigOpLimit int
	LongPollID, LongPollURI            string
	WorkID, NonceRange                 string
	SubmitOld                          *bool
}

type transactionReply struct {
	Data     string
	Fee      *int64 // nil: unknown
	SigOps   int
	Required bool
}

// Template returns the current template. With the LongPollID of an earlier one, it first waits until that is outdated.
// It fails while the node is syncing.
func (c *Client) Template(ctx context.Context, longPollID string) (*Template, error) {
	request, call := map[string]any{"rules": rules, "capabilities": []string{"coinbasevalue", "longpoll", "workid"}}, c.call
	if longPollID != "" {
		request["longpollid"], call = longPollID, c.await
	}
	var reply templateReply
	if err := call(ctx, &reply, "getblocktemplate", request); err != nil {
		return nil, err
	}
	if _, err := c.Chain(ctx); err != nil { // on test chains, Bitcoin Core serves templates while it syncs
		return nil, err
	}
	t, err := parseTemplate(reply, time.Now())
	if err != nil {
		return nil, unsupported("cannot use the Bitcoin node's block template: %v", err)
	}
	return t, nil
}

func parseTemplate(r templateReply, now time.Time) (*Template, error) {
	for _, rule := range r.Rules {
		if name, mandatory := strings.CutPrefix(rule, "!"); mandatory && !slices.Contains(rules, name) {
			return nil, fmt.Errorf("it requires the unknown rule %.40q", name)
		}
	}
	t := &Template{Height: int(r.Height), LongPollID: r.LongPollID, Revokes: r.SubmitOld != nil && !*r.SubmitOld, reply: r}
	switch {
	case r.CoinbaseValue == nil || *r.CoinbaseValue < 0:
		return nil, errors.New("it has no coinbasevalue; a pool that supplies the coinbase is not supported")
	case r.Height < 1:
		return nil, errors.New("it has no height")
	case len(r.PreviousBlockHash) != chainhash.MaxHashStringSize || chainhash.Decode(&t.Parent, r.PreviousBlockHash) != nil:
		return nil, errors.New("previousblockhash is not a hash")
	case r.NonceRange != "" && !strings.EqualFold(r.NonceRange, "00000000ffffffff"):
		return nil, errors.New("it limits the range of nonces")
	case r.Expires > 0:
		t.Expires = now.Add(time.Duration(r.Expires) * time.Second)
	}
	if r.LongPollURI != "" {
		t.LongPollID = "" // long polls would have to go there, with the credentials
	}
	for _, name := range slices.Sorted(maps.Keys(r.CoinbaseAux)) {
		data, err := hex.DecodeString(r.CoinbaseAux[name])
		if err != nil {
			return nil, errors.New("coinbaseaux is not hex")
		}
		t.aux = append(t.aux, data...)
	}
	return t, cmp.Or(t.parseTarget(), t.parseTransactions())
}

// parseTarget takes the lower of bits and target. A higher target asks for a pool's shares, which are not blocks.
func (t *Template) parseTarget() error {
	bits, err := strconv.ParseUint(t.reply.Bits, 16, 32)
	if err != nil {
		return errors.New("bits is not a 32-bit number in hex")
	}
	t.bits = uint32(bits)
	if t.Target, err = sha256d.Target(t.bits); err != nil || t.reply.Target == "" {
		return err
	}
	asked, err := nonce.ParseTarget(t.reply.Target)
	if bytes.Compare(asked[:], t.Target[:]) < 0 {
		t.Target = asked
	}
	return err
}

func (t *Template) parseTransactions() error {
	for i, r := range t.reply.Transactions {
		tx := new(wire.MsgTx)
		data, err := hex.DecodeString(r.Data)
		if err != nil || tx.Deserialize(bytes.NewReader(data)) != nil || tx.SerializeSize() != len(data) {
			return fmt.Errorf("transaction %d is malformed", i+1)
		}
		t.txs = append(t.txs, tx)
	}
	// The commitment is optional without witnesses, and the coinbase's own witness is invalid before segwit is active.
	t.witness = slices.Contains(t.reply.Rules, "!segwit") || slices.ContainsFunc(t.txs, (*wire.MsgTx).HasWitness)
	return nil
}
