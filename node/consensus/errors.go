package consensus

import "github.com/p2pnode/p2pnode/node/consensus/internal/group"

// Errors that any request to the group can return, beside replica.ErrStopped and that of its context.
var (
	// ErrNotConfigured means that Config.Voters is empty.
	ErrNotConfigured = group.ErrNotConfigured
	// ErrNoQuorum means that no leader was found for five election timeouts. The error is a *NoQuorumError. A change that was requested
	// may still take effect.
	ErrNoQuorum = group.ErrNoQuorum
	// ErrNotClient means that the voters let this node read but not write. See Config.Clients.
	ErrNotClient = group.ErrNotClient
	// ErrReplaced means that the voters have founded a group that does not continue the one that this node knows, so its tokens and
	// record numbers mean nothing. Client.Reset accepts the new group.
	ErrReplaced = group.ErrReplaced
	// ErrRolledBack means that the voters have lost entries that a node had seen, as when their disks were restored. Its requests fail until
	// Client.Recover is called on one voter. If that node is a voter, or if two nodes have seen it, the requests of all nodes fail.
	ErrRolledBack = group.ErrRolledBack
	// ErrVotersUnknown means that this node holds the state of none of the voters that it knows, as when all were replaced during a long
	// absence. Config.Voters must then list a present voter.
	ErrVotersUnknown = group.ErrVotersUnknown
)

// ErrRefused is matched by the errors of AddVoter, RemoveVoter and Recover when the change is impossible or unsafe, and by
// one of Append after a revert of this node's machine. Their text says why.
var ErrRefused = group.ErrRefused

// NoQuorumError matches ErrNoQuorum. Its fields Unreachable and NotVoting list the missing voters, each with an ID and a Name.
type NoQuorumError = group.NoQuorumError
