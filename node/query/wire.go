// This file encodes requests and responses. See section 28 of gossipstate/PROTOCOL.md.

package query

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/protocol"

	"github.com/p2pnode/p2pnode/gossipstate"
)

const (
	kindAsk     = 1 // run the responder
	kindCollect = 2 // fetch the result of an earlier ask

	// maxDetail is the size limit of the text that accompanies a reason, in bytes.
	maxDetail = 512

	// pending is the status of a response that only acknowledges the request. It never appears in an Answer.
	pending Reason = "pending"
)

// statuses maps the first byte of a response to its meaning.
var statuses = []Reason{"", pending, NoResponder, Denied, Busy, Failed}

var errMalformed = errors.New("malformed message")

func protocolOf(network string) protocol.ID {
	return protocol.ID("/p2pnode/" + network + "/query/1.0.0")
}

// request is the message from the asker. A collect has no name and no payload.
type request struct {
	kind    byte
	id      uint64
	timeout time.Duration // of an ask, the time that the responder has; of a collect, how long the target may wait for it
	name    string
	payload []byte
}

// requestHeader is the size of the fixed fields: kind, id, timeout, and the lengths of name and payload.
const requestHeader = 1 + 8 + 4 + 1 + 2

func (r request) encode() []byte {
	b := append(make([]byte, 0, requestHeader+len(r.name)+len(r.payload)), r.kind)
	b = binary.BigEndian.AppendUint64(b, r.id)
	b = binary.BigEndian.AppendUint32(b, uint32(max(1, (r.timeout+time.Millisecond-1).Milliseconds())))
	b = append(b, byte(len(r.name)))
	b = binary.BigEndian.AppendUint16(b, uint16(len(r.payload)))
	return append(append(b, r.name...), r.payload...)
}

func readRequest(from io.Reader) (request, error) {
	var h [requestHeader]byte
	if _, err := io.ReadFull(from, h[:]); err != nil {
		return request{}, err
	}
	r := request{kind: h[0], id: binary.BigEndian.Uint64(h[1:]), timeout: time.Duration(binary.BigEndian.Uint32(h[9:])) * time.Millisecond}
	name, payload := int(h[13]), int(binary.BigEndian.Uint16(h[14:]))
	switch {
	case r.timeout == 0 || r.timeout > maxTimeout:
		return request{}, fmt.Errorf("%w: timeout %s", errMalformed, r.timeout)
	case r.kind == kindCollect && name+payload == 0:
		return r, nil
	case r.kind != kindAsk || payload > MaxPayload:
		return request{}, fmt.Errorf("%w: kind %d with %d bytes", errMalformed, r.kind, name+payload)
	}
	body := make([]byte, name+payload)
	if _, err := io.ReadFull(from, body); err != nil {
		return request{}, err
	}
	r.name, r.payload = string(body[:name]), body[name:]
	if err := gossipstate.CheckName("query", r.name); err != nil {
		return request{}, fmt.Errorf("%w: %w", errMalformed, err)
	}
	return r, nil
}

// response is the message from the target. Its body is the answer if status is "", and otherwise a text for humans.
type response struct {
	status Reason
	body   []byte
}

// refusal returns a response without an answer. It truncates the text to maxDetail.
func refusal(status Reason, text string) response {
	return response{status, []byte(strings.ToValidUTF8(text[:min(len(text), maxDetail)], ""))}
}

func (r response) encode() []byte {
	b := append(make([]byte, 0, 3+len(r.body)), byte(slices.Index(statuses, r.status)))
	return append(binary.BigEndian.AppendUint16(b, uint16(len(r.body))), r.body...)
}

func readResponse(from io.Reader) (response, error) {
	var h [3]byte
	if _, err := io.ReadFull(from, h[:]); err != nil {
		return response{}, err
	}
	status, size := int(h[0]), int(binary.BigEndian.Uint16(h[1:]))
	if status >= len(statuses) || size > MaxPayload || status != 0 && size > maxDetail {
		return response{}, fmt.Errorf("%w: status %d with %d bytes", errMalformed, status, size)
	}
	r := response{statuses[status], make([]byte, size)}
	if _, err := io.ReadFull(from, r.body); err != nil {
		return response{}, err
	}
	return r, nil
}
