package group

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Sentinel errors.
var (
	ErrNotConfigured = errors.New("this node has no voters configured: list the peer ids of 3 or 5 nodes in consensus.voters")
	ErrNoQuorum      = errors.New("the voters have no majority")
	ErrNotLeader     = errors.New("this voter is not the leader")
	ErrNotClient     = errors.New("the voters do not accept changes from this node")
	ErrReplaced      = errors.New("the voters run a different group than the one that this node knows")
	ErrRolledBack    = errors.New("the voters' log has gone back, so they would repeat record numbers and fencing tokens")
	ErrVotersUnknown = errors.New("this node holds the state of none of the voters that it knows")
	ErrRefused       = errors.New("refused")
	ErrTooLarge      = fmt.Errorf("the message is larger than %d bytes", MaxMessage)
)

// RemoteError is an error that Service.Handle returned. Text comes from a voter.
type RemoteError struct{ Text string }

func (e *RemoteError) Error() string { return e.Text }

// refusal is an ErrRefused with its reason.
type refusal string

func refuse(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

func (e refusal) Error() string        { return string(e) }
func (e refusal) Is(target error) bool { return target == ErrRefused }

// Voter names a voter in an error.
type Voter struct {
	ID   peer.ID
	Name string // "" if it is not known
}

func (v Voter) String() string {
	if v.Name == "" {
		return v.ID.String()
	}
	return v.Name
}

// NoQuorumError is an ErrNoQuorum that says which voters are missing.
type NoQuorumError struct {
	Voters      int     // the size of the group
	Founded     bool    // this node knows of a group
	Unreachable []Voter // did not answer
	NotVoting   []Voter // answered, but take no part in the group
	Cause       error   // the error of the caller's context, if that ended the attempts
}

func (e *NoQuorumError) Error() string {
	text := fmt.Sprintf("no leader was found among the %d voters, of which %d must be connected", e.Voters, e.Voters/2+1)
	if !e.Founded {
		text = fmt.Sprintf("the group is not founded yet, which takes all %d voters", e.Voters)
	}
	if len(e.Unreachable) > 0 {
		text += "; unreachable: " + join(e.Unreachable)
	}
	if len(e.NotVoting) > 0 && e.Founded {
		text += "; running but not voting: " + join(e.NotVoting)
	}
	return text
}

// Is reports whether target is ErrNoQuorum.
func (e *NoQuorumError) Is(target error) bool { return target == ErrNoQuorum }

func (e *NoQuorumError) Unwrap() error { return e.Cause }

func join(voters []Voter) string {
	names := make([]string, len(voters))
	for i, v := range voters {
		names[i] = v.String()
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}
