package gossipstate

import "github.com/p2pnode/p2pnode/gossipstate/wire"

// Aliases of the types that the state shares with the wire format.
type (
	ID           = wire.ID
	Generation   = wire.Generation
	Version      = wire.Version
	Clock        = wire.Clock
	Root         = wire.Root
	Digest       = wire.Digest
	SignedDigest = wire.SignedDigest
	Entry        = wire.Entry
	Update       = wire.Update
)

// Members is the reserved topic that every node joins.
const Members = wire.Members
