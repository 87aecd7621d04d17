package main

// This file extracts a block header from the forms in which Bitcoin tools print it.

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

// maxPayload limits the file that holds a block header, in bytes. A header in hex has 160.
const maxPayload = 8 << 10

// readPayload returns the block header that --payload gives, in hex. The node checks the digits.
func (a *app) readPayload(ctx context.Context, s string) (string, error) {
	if _, notHex := hex.DecodeString(bareHex(s)); notHex != nil && s != "-" && !strings.HasPrefix(s, "@") && exists(s) {
		return "", node.NewError(node.CodeBadHeader, nil, fmt.Sprintf("the payload %q is a file name, not a block header in hex", s),
			"to read the file, write --payload "+shellWord("@"+s))
	}
	saved, name, err := a.payloadText(ctx, s, maxPayload)
	if err != nil {
		return "", err
	}
	text, err := input.ReadAll(strings.NewReader(saved), maxPayload)
	switch {
	case len(saved) > maxPayload || errors.Is(err, input.ErrTooLarge):
		return "", node.NewError(node.CodeBadHeader, nil, name+" is larger than 8 KiB, too large for a block header in hex", "a header is 152 or 160 hex digits")
	case err != nil:
		return "", node.NewError(node.CodeBadHeader, err, name+": "+err.Error(), "a header is 152 or 160 hex digits")
	case bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")):
		return headerOfReply(text, name)
	}
	return bareHex(string(text)), nil
}

// headerOfReply returns the header in bitcoind's JSON-RPC reply to getblockheader.
func headerOfReply(text []byte, name string) (string, error) {
	var reply struct {
		Result any
		Error  *struct{ Message string }
	}
	err := json.Unmarshal(text, &reply)
	header, isText := reply.Result.(string)
	problem := `is JSON without a header in hex as its "result"`
	switch {
	case err != nil:
		problem = "is not a JSON-RPC reply: " + err.Error()
	case reply.Error != nil:
		problem = "is an error from bitcoind: " + reply.Error.Message
	case isText:
		return bareHex(header), nil
	}
	return "", node.NewError(node.CodeBadHeader, err, plain(name+" "+problem), "get the header in hex with 'bitcoin-cli getblockheader HASH false'")
}

// bareHex removes white space, quotes and 0x from around hex digits.
func bareHex(text string) string {
	text = strings.TrimSpace(strings.Trim(strings.TrimSpace(text), `"'“”‘’`))
	if len(text) > 2 && strings.EqualFold(text[:2], "0x") {
		return text[2:]
	}
	return text
}
