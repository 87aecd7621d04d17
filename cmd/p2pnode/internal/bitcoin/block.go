package bitcoin

// This file builds blocks.

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/btcsuite/btcd/chainhash/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"
)

// Consensus limits, and the layout of a header.
const (
	maxCoinbaseScript = 100
	maxWeight         = 4_000_000
	maxSigOpCost      = 80_000
	witnessScale      = 4

	parentAt   = 4
	nonceAt    = 76
	HeaderSize = 80
)

// Block is a serialized block, with what its submission needs.
type Block struct {
	Data   []byte // at least HeaderSize bytes
	Height int
	WorkID string
}

// Header returns the header without its nonce.
func (b *Block) Header() []byte { return b.Data[:nonceAt] }

// Parent returns the hash of the previous block.
func (b *Block) Parent() chainhash.Hash { return chainhash.Hash(b.Data[parentAt:]) }

// Hash returns the block's hash.
func (b *Block) Hash() chainhash.Hash { return chainhash.DoubleHashH(b.Data[:HeaderSize]) }

// SetNonce completes the header.
func (b *Block) SetNonce(n uint32) { binary.LittleEndian.PutUint32(b.Data[nonceAt:], n) }

// Build returns a block that pays the reward and the fees to the script payout. Each extranonce gives another header.
func (t *Template) Build(payout []byte, extranonce uint64) (Block, error) {
	// BIP 34: the script begins with the height in its shortest form, which is a single opcode up to 16.
	script, err := txscript.NewScriptBuilder().AddInt64(int64(t.Height)).AddData(binary.LittleEndian.AppendUint64(nil, extranonce)).Script()
	if script = append(script, t.aux...); err != nil || len(script) > maxCoinbaseScript {
		return Block{}, unsupported("the template's coinbaseaux of %d bytes does not fit into the coinbase", len(t.aux))
	}
	coinbase := wire.NewMsgTx(2)
	coinbase.AddTxIn(wire.NewTxIn(&wire.OutPoint{Index: wire.MaxPrevOutIndex}, script, nil))
	coinbase.AddTxOut(wire.NewTxOut(*t.reply.CoinbaseValue, payout))
	if t.witness {
		coinbase.TxIn[0].Witness = wire.TxWitness{make([]byte, chainhash.HashSize)}
		coinbase.AddTxOut(wire.NewTxOut(0, commitmentScript(nil))) // of the right size, until the transactions are chosen
	}
	block := &wire.MsgBlock{Transactions: append([]*wire.MsgTx{coinbase}, t.txs...)}
	if err := t.trim(block); err != nil {
		return Block{}, err
	}
	if t.witness {
		coinbase.TxOut[1].PkScript = commitmentScript(block.Transactions[1:])
	}
	ids, _ := block.TxHashes() // it never fails
	block.Header = wire.BlockHeader{
		Version: t.reply.Version, PrevBlock: t.Parent, MerkleRoot: merkleRoot(ids), Bits: t.bits,
		Timestamp: time.Unix(int64(max(t.reply.CurTime, t.reply.MinTime)), 0), // this machine's clock may be wrong
	}
	data := bytes.NewBuffer(make([]byte, 0, block.SerializeSize()))
	err = block.Serialize(data)
	return Block{Data: data.Bytes(), Height: t.Height, WorkID: t.reply.WorkID}, err
}

// trim drops the last transactions, on which no others depend, and their fees, until the block is within the limits. The node may have
// left room for a smaller coinbase than this one.
func (t *Template) trim(block *wire.MsgBlock) error {
	r, coinbase := &t.reply, block.Transactions[0]
	size, stripped := block.SerializeSize(), block.SerializeSizeStripped()
	sigOps := witnessScale * (txscript.GetSigOpCount(coinbase.TxIn[0].SignatureScript) + txscript.GetSigOpCount(coinbase.TxOut[0].PkScript))
	for _, tx := range r.Transactions {
		sigOps += tx.SigOps
	}
	for size > cmp.Or(r.SizeLimit, maxWeight) || size+(witnessScale-1)*stripped > cmp.Or(r.WeightLimit, maxWeight) ||
		sigOps > cmp.Or(r.SigOpLimit, maxSigOpCost) {
		last := len(block.Transactions) - 2 // in the template, which has no coinbase
		if last < 0 || r.Transactions[last].Required || r.Transactions[last].Fee == nil {
			return unsupported("the template leaves no room for the coinbase")
		}
		size, stripped = size-t.txs[last].SerializeSize(), stripped-t.txs[last].SerializeSizeStripped()
		sigOps -= r.Transactions[last].SigOps
		coinbase.TxOut[0].Value -= *r.Transactions[last].Fee
		block.Transactions = block.Transactions[:last+1]
	}
	return nil
}

// commitmentScript returns the output script of BIP 141 for the transactions after the coinbase. The coinbase's own witness hash and its
// reserved value are zero.
func commitmentScript(txs []*wire.MsgTx) []byte {
	ids := make([]chainhash.Hash, 1, len(txs)+1)
	for _, tx := range txs {
		ids = append(ids, tx.WitnessHash())
	}
	commitment := hashPair(merkleRoot(ids), chainhash.Hash{})
	return append([]byte{txscript.OP_RETURN, txscript.OP_DATA_36, 0xaa, 0x21, 0xa9, 0xed}, commitment[:]...)
}

// merkleRoot overwrites level, which must not be empty. btcd has this function only in the module of its server.
func merkleRoot(level []chainhash.Hash) chainhash.Hash {
	for ; len(level) > 1; level = level[:(len(level)+1)/2] {
		for i := 0; i < len(level); i += 2 {
			level[i/2] = hashPair(level[i], level[min(i+1, len(level)-1)])
		}
	}
	return level[0]
}

func hashPair(left, right chainhash.Hash) chainhash.Hash {
	return chainhash.DoubleHashH(slices.Concat(left[:], right[:]))
}
