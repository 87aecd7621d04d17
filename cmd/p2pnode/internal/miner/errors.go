package miner

import (
	"errors"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/bitcoin"
	"github.com/p2pnode/p2pnode/node"
)

var codes = map[bitcoin.Cause]string{
	bitcoin.BadConfig:   node.CodeBadUsage,
	bitcoin.BadAddress:  node.CodeBitcoinAddress,
	bitcoin.Refused:     node.CodeBitcoinAuth,
	bitcoin.Syncing:     node.CodeBitcoinSyncing,
	bitcoin.Unreachable: node.CodeBitcoinUnreachable,
	bitcoin.Unsupported: node.CodeBitcoinUnsupported,
}

// WithCode converts an error of package bitcoin to a *node.Error. It returns other errors unchanged.
func WithCode(err error) error {
	if e, ok := errors.AsType[*bitcoin.Error](err); ok {
		return node.NewError(codes[e.Cause], e.Err, e.Detail, e.Hint)
	}
	return err
}
