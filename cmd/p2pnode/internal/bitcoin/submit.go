package bitcoin

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
)

// Verdict is what became of a submitted block.
type Verdict string

// The verdicts.
const (
	Accepted Verdict = "accepted" // it is in the best chain
	Stale    Verdict = "stale"    // the best chain no longer ends with its parent
	Rejected Verdict = "rejected" // the node found it invalid
)

// harmless are the replies to submitblock that find no fault with the block.
var harmless = []string{"", "inconclusive", "duplicate", "duplicate-inconclusive", "stale-prevblk", "stale-work"}

// Submit sends a block, and returns the verdict and the node's reason for a rejection. It is safe to repeat.
//
// The reply to submitblock does not tell the verdict: btcd accepts orphans and blocks on side chains without comment, and rejects a block
// that it already has. Submit therefore looks at the best chain.
func (c *Client) Submit(ctx context.Context, b *Block) (v Verdict, reason string, err error) {
	params := []any{hex.EncodeToString(b.Data)}
	if b.WorkID != "" {
		params = append(params, map[string]string{"workid": b.WorkID})
	}
	err = c.call(ctx, &reason, "submitblock", params...)
	if e, ok := errors.AsType[*rpcError](err); ok && (e.Code == codeUndecodable || e.Code == codeInvalid) {
		reason = e.Message
	} else if err != nil {
		return "", "", err
	}
	var tip, atHeight string
	if err := c.call(ctx, &tip, "getbestblockhash"); err != nil {
		return "", "", err
	}
	switch {
	case tip == b.Hash().String():
		return Accepted, "", nil
	case tip == b.Parent().String() && !slices.Contains(harmless, reason):
		return Rejected, fmt.Sprintf("%.300s", reason), nil
	}
	if err := c.call(ctx, &atHeight, "getblockhash", b.Height); err != nil && !errors.As(err, new(*rpcError)) { // else the chain is shorter
		return "", "", err
	}
	if atHeight == b.Hash().String() {
		return Accepted, "", nil
	}
	return Stale, "", nil
}
