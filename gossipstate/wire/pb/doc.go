// Package pb holds the protobuf messages of the wire, generated from gossipstate.proto. Read package wire instead: it
// gives them checked Go types.
//
// Not a supported API: it may change in any release.
package pb

//go:generate go tool -modfile=../../../testnet/tools/go.mod buf generate
