package wire

import "errors"

// Errors in data received from a peer. The errors of this package wrap one of these and add the details.
var (
	// ErrMalformed means that the data is not a valid message or breaks a rule of the protocol.
	ErrMalformed = errors.New("malformed message")
	// ErrTooLarge means that the message exceeds one of the limits that all nodes share.
	ErrTooLarge = errors.New("message over a limit")
	// ErrBadSignature means that the digest is not signed by its owner for this network and topic.
	ErrBadSignature = errors.New("bad signature")
)
