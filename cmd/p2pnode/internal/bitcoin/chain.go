package bitcoin

// This file finds the Bitcoin node's chain, and checks addresses against it.

import (
	"context"
	"fmt"
	"strings"

	"github.com/btcsuite/btcd/address/v2"
	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/txscript/v2"
)

// chains are the supported chains, with Bitcoin Core's name where it differs from btcd's.
var chains = []struct {
	params *chaincfg.Params
	alias  string
}{
	{&chaincfg.MainNetParams, "main"},
	{&chaincfg.TestNet3Params, "test"},
	{&chaincfg.TestNet4Params, ""},
	{&chaincfg.RegressionNetParams, ""},
	{&chaincfg.SimNetParams, ""},
}

// maxLag is the number of blocks that a synced node may lack, because headers arrive before their blocks. Guess.
const maxLag = 3

// chainInfo is the result of getblockchaininfo.
type chainInfo struct {
	Chain                string
	Blocks, Headers      int
	InitialBlockDownload bool
}

// checkSynced returns an error while a block on the node's tip would be worthless.
func (info chainInfo) checkSynced() error {
	lag := info.Headers - info.Blocks
	switch {
	case lag > maxLag, lag > 0 && info.InitialBlockDownload:
		return syncing(fmt.Sprintf("it has %d of %d blocks", info.Blocks, info.Headers))
	case info.Chain == chaincfg.RegressionNetParams.Name, info.Chain == chaincfg.SimNetParams.Name:
		return nil // a new private chain is in its initial download until somebody mines a block
	case info.InitialBlockDownload: // it may not have received the newer headers yet
		return newError(Syncing, nil,
			fmt.Sprintf("the Bitcoin node is still syncing: it is in its initial download, at block %d", info.Blocks),
			"wait until it has caught up; on a chain of your own, lower Bitcoin Core's minimumchainwork and raise its maxtipage")
	}
	return nil
}

// Chain returns the parameters of the node's chain. It fails while the node is syncing.
func (c *Client) Chain(ctx context.Context) (*chaincfg.Params, error) {
	var info chainInfo
	if err := c.call(ctx, &info, "getblockchaininfo"); err != nil {
		return nil, err
	}
	for _, chain := range chains {
		if info.Chain == chain.params.Name || info.Chain == chain.alias && chain.alias != "" {
			return chain.params, info.checkSynced()
		}
	}
	return nil, unsupported("the Bitcoin node is on the chain %.40q; only regtest, simnet, testnet3, testnet4 and mainnet can be mined", info.Chain)
}

// PayoutScript returns the output script that pays an address of the chain. Its errors do not quote an invalid address, which may be a
// private key.
func PayoutScript(text string, chain *chaincfg.Params) ([]byte, error) {
	text = strings.TrimSpace(text)
	if script := scriptOf(text, chain); script != nil {
		return script, nil
	}
	detail := "--address is not a valid Bitcoin address"
	var others []string
	for _, other := range chains {
		if scriptOf(text, other.params) != nil {
			others = append(others, other.params.Name)
		}
	}
	if others != nil {
		detail = fmt.Sprintf("the address %s belongs to %s, but the Bitcoin node is on %s", text, strings.Join(others, " or "), chain.Name)
	}
	return nil, newError(BadAddress, nil, detail,
		fmt.Sprintf("copy an address from a wallet for %s, such as one that begins with %s1", chain.Name, chain.Bech32HRPSegwit))
}

// scriptOf returns nil unless text is an address of the chain.
func scriptOf(text string, chain *chaincfg.Params) []byte {
	addr, err := address.DecodeAddress(text, chain)
	// The library decodes a 20-byte program of witness version 1 as version 0, which would pay another script.
	if err != nil || !addr.IsForNet(chain) || !strings.EqualFold(addr.String(), text) {
		return nil
	}
	script, _ := txscript.PayToAddrScript(addr)
	return script
}
