package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
)

// Exit codes of p2pnode. They are a promise: scripts branch on them.
const (
	ExitOK          = 0
	ExitInternal    = 1 // unexpected: a bug
	ExitUsage       = 2 // usage or configuration wrong
	ExitUnreachable = 3 // no node answers
	ExitNotFound    = 4 // key, topic, job, member
	ExitCheck       = 5 // a check failed
	ExitRefused     = 6 // not allowed
	ExitTimeout     = 7
	ExitConflict    = 8 // version, port or data directory is another's
	ExitResource    = 9 // key file, permissions, disk
)

// Slugs of all errors and problems that people and programs meet. A slug is never reused for another meaning.
// `p2pnode errors SLUG` explains one, the API sends it as "code", and the exit code follows from it.
const (
	CodeInternal             = "internal"
	CodeBadUsage             = "bad-usage"
	CodeBadConfig            = "bad-config"
	CodeUnknownConfigKey     = "unknown-config-key"
	CodeBadMultiaddr         = "bad-multiaddr"
	CodeMissingPeerID        = "missing-peer-id"
	CodeBadPeerID            = "bad-peer-id"
	CodeUnusableMultiaddr    = "unusable-multiaddr"
	CodePortInUse            = "port-in-use"
	CodeListenLost           = "listen-lost"
	CodeDataDirLocked        = "data-dir-locked"
	CodeKeyPermissions       = "key-permissions"
	CodeKeyUnreadable        = "key-unreadable"
	CodeKeyCorrupt           = "key-corrupt"
	CodeKeyExists            = "key-exists"
	CodeStoreCorrupt         = "store-corrupt"
	CodeStoreUnreadable      = "store-unreadable"
	CodeDiskFull             = "disk-full"
	CodeIdentityConflict     = "identity-conflict"
	CodeEquivocation         = "equivocation"
	CodeKeysAtRisk           = "keys-at-risk"
	CodeKeysWithdrawn        = "keys-withdrawn"
	CodeBootstrapUnreachable = "bootstrap-unreachable"
	CodeWrongNetwork         = "wrong-network"
	CodePeerIDMismatch       = "peer-id-mismatch"
	CodePeerUnreachable      = "peer-unreachable"
	CodeMemberSuspected      = "member-suspected"
	CodeClockSkew            = "clock-skew"
	CodeAPINotRunning        = "api-not-running"
	CodeNotReady             = "not-ready"
	CodeStopped              = "stopped"
	CodeValidation           = "validation"
	CodeNotFound             = "not-found"
	CodeUnknownTopic         = "unknown-topic"
	CodeUnknownMember        = "unknown-member"
	CodeAmbiguousPeer        = "ambiguous-peer"
	CodeBadKey               = "bad-key"
	CodeRecoveryBlocked      = "recovery-blocked"
	CodeReservedKey          = "reserved-key"
	CodeValueTooLarge        = "value-too-large"
	CodeQuotaExceeded        = "quota-exceeded"
	CodeQuotaNearlyFull      = "quota-nearly-full"
	CodeStateFull            = "state-full"
	CodeStateNearlyFull      = "state-nearly-full"
	CodeStateRefused         = "state-refused"
	CodeVersionConflict      = "version-conflict"
	CodeClockExhausted       = "clock-exhausted"
	CodeNotSeen              = "not-seen"
	CodeBadProof             = "bad-proof"
	CodeBadExport            = "bad-export"
	CodeImportIncomplete     = "import-incomplete"
	CodeNotVerified          = "not-verified"
	CodeNotConverged         = "not-converged"
	CodeTimeout              = "timeout"
	CodeBadHeader            = "bad-header"
	CodeBadRange             = "bad-range"
	CodeBadTarget            = "bad-target"
	CodeBadJob               = "bad-job"
	CodeUnknownJob           = "unknown-job"
	CodeNotAllowed           = "not-allowed"
	CodeJobCanceled          = "job-canceled"
	CodeJobFailed            = "job-failed"
	CodeNothingFound         = "nothing-found"
	CodeUnknownHost          = "unknown-host"
	CodeForeignOrigin        = "foreign-origin"
	CodeMethodNotAllowed     = "method-not-allowed"
	CodeUnsupportedMedia     = "unsupported-media-type"
	CodeNotAcceptable        = "not-acceptable"
	CodeUnknownTestnet       = "unknown-testnet"
	CodeTestnetRuns          = "testnet-runs"
	CodeTestnetFailed        = "testnet-failed"
	CodeNoAccessList         = "no-access-list"
	CodeNotAdmitted          = "not-admitted"
	CodeForgotten            = "forgotten"
	CodeNoAuthority          = "no-authority"
	CodeOpenNetwork          = "open-network"
	CodeMemberAlive          = "member-alive"
	CodeUDPBlocked           = "udp-blocked"
	CodeInboundBlocked       = "inbound-blocked"
	CodeSymmetricNAT         = "symmetric-nat"
	CodeRelayFull            = "relay-full"
	CodeNoRelay              = "no-relay"
	CodeWrongAnnounce        = "wrong-announce"
	CodeNoToken              = "no-token"
	CodeTokenScope           = "token-scope"
)

// Explanation is what `p2pnode errors SLUG` says of one slug.
type Explanation struct {
	Code   string // the slug
	Exit   int    // exit code of a command that ends with it; 0: a warning, it ends none
	Status int    // HTTP status of the API's answer; 0: the API never answers it
	Text   string // one sentence: what happened, and what helps
}

// explanations holds every slug, sorted by Code; a test keeps it so.
var explanations = [...]Explanation{
	{CodeAmbiguousPeer, ExitUsage, 400, "more than one peer has that name or id suffix: write more of the id"},
	{CodeAPINotRunning, ExitUnreachable, 0, "no node answers on the API socket: start it with 'p2pnode run', or point at another one with --home, --node or --api"},
	{CodeBadConfig, ExitUsage, 0, "a setting has a value outside its range; all wrong settings are listed with their ranges"},
	{CodeBadExport, ExitUsage, 400, "the file is no export, or of another network: 'p2pnode state export' writes one"},
	{CodeBadHeader, ExitUsage, 400, "a block header is 76 bytes without its nonce or 80 bytes with it, in hex"},
	{CodeBadJob, ExitUsage, 400, "the job is not one that workers could do"},
	{CodeBadKey, ExitUsage, 400, "a key is 1 to 256 bytes of UTF-8"},
	{CodeBadMultiaddr, ExitUsage, 400, "an address must be a multiaddr such as /ip4/203.0.113.7/udp/4747/quic-v1/p2p/PEER-ID; 'p2pnode id --addrs' prints a node's own"},
	{CodeBadPeerID, ExitUsage, 400, "the text is not a peer id: ids of nodes start with 12D3KooW and have 52 characters"},
	{CodeBadProof, ExitUsage, 0, "the file is no proof: 'p2pnode state get KEY --proof' writes one"},
	{CodeBadRange, ExitUsage, 400, "a range is START:END in decimal, START below END; END is not part of it"},
	{CodeBadTarget, ExitUsage, 400, "a target is 64 hex digits, above zero; without one the header's own bits say it"},
	{CodeBadUsage, ExitUsage, 0, "the command line is wrong: 'p2pnode COMMAND --help' shows how it is meant"},
	{CodeBootstrapUnreachable, 0, 0, "no bootstrap peer answers; the node goes on and tries again for ever: 'p2pnode health' says of each address why; " + unreachableHint},
	{CodeClockExhausted, ExitConflict, 409, "the key's clock is at its largest value: some writer set it there, and nobody can write over it"},
	{CodeClockSkew, 0, 0, "wall clocks differ by membership.max_clock_skew or more: no write is lost or refused for it, but times that are shown, and keys that expire, are as wrong as the clock of the node that wrote them"},
	{CodeDataDirLocked, ExitConflict, 0, "another process uses the data directory: give a second node its own --home"},
	{CodeDiskFull, ExitResource, 503, "no space is left for the data directory; what is stored stays valid"},
	{CodeEquivocation, 0, 0, "a member has signed two histories under one version: its key is used by two processes, or it lies"},
	{CodeForeignOrigin, ExitRefused, 403, "the request comes from a web page of another server"},
	{CodeForgotten, 0, 0, "an authority has forgotten this node while it was away: others hear it again once it is started again, or granted membership anew"},
	{CodeIdentityConflict, ExitConflict, 409, "another node runs with the same identity key; the younger of the two does not write"},
	{CodeImportIncomplete, ExitCheck, 0, "some owners of an export were not imported: the command says line by line why, and the others were"},
	{CodeInboundBlocked, ExitCheck, 0, "others cannot connect to this node: a firewall on this machine, or the router before it, lets nothing in that was not asked for; forward the port there, or live with relays and hole punching"},
	{CodeInternal, ExitInternal, 500, "something unexpected happened: this is a bug in p2pnode"},
	{CodeJobCanceled, ExitCheck, 0, "the job was cancelled before it was done"},
	{CodeJobFailed, ExitCheck, 0, "part of the job's range was given up: too many workers were lost on it"},
	{CodeKeyCorrupt, ExitResource, 0, "the identity file holds no Ed25519 key: restore it from a backup, or move it away to get a new identity"},
	{CodeKeyExists, ExitConflict, 0, "an identity is there already and is never overwritten; 'p2pnode init --force' moves it aside"},
	{CodeKeyPermissions, ExitResource, 0, "the identity file can be read by other users: chmod 600 it; if others had access, make a new one with 'p2pnode init --force'"},
	{CodeKeyUnreadable, ExitResource, 0, "the identity file cannot be read or written by this user"},
	{CodeKeysAtRisk, 0, 0, "the writer of some shared keys is gone and no node has adopted them, so they go after membership.forget_after: set them again, or run a node with state.keep that may write them, has not reached its limit of adopted keys, and uses less than half of state.max_memory"},
	{CodeKeysWithdrawn, 0, 0, "this node was away for so long that others had forgotten it; it withdrew its shared keys, which may have been deleted meanwhile: set those that are still wanted again"},
	{CodeListenLost, ExitConflict, 0, "the node cannot listen on an address it was told to: it is not on this machine, or not allowed"},
	{CodeMemberAlive, ExitConflict, 409, "a member that is alive would be back at once: stop it before it is forgotten, or revoke it"},
	{CodeMemberSuspected, 0, 0, "a member is silent; it is declared dead unless it shows a sign of life"},
	{CodeMethodNotAllowed, ExitUsage, 405, "the API has that path, but not with that method"},
	{CodeMissingPeerID, ExitUsage, 400, "the address names no peer: add /p2p/ and the peer's id"},
	{CodeNoAccessList, 0, 0, "the node knows no authority's access list yet and applies nothing else: it gets one from any node of the network; an authority that has lost its own waits for it, takes it from a backup with 'p2pnode state import', or begins anew with 'p2pnode run --new-access-list'"},
	{CodeNoAuthority, ExitRefused, 403, "only an authority of the network changes its access list: run the command there"},
	{CodeNoRelay, ExitCheck, 0, "others cannot connect to this node, and it knows no relay through which they could: run a node that everybody reaches with --relay-service"},
	{CodeNoToken, ExitRefused, 401, "over TCP the API answers only who brings a token from api.token_file: commands take it from the file that P2PNODE_TOKEN_FILE names"},
	{CodeNotAcceptable, ExitUsage, 406, "the API cannot answer in any form that the request accepts"},
	{CodeNotAdmitted, ExitRefused, 403, "the network admits only members, and this node is none: ask an authority to run 'p2pnode access grant' with its peer id"},
	{CodeNotAllowed, ExitRefused, 403, "this node may not do that: only the node that submitted a job can cancel it, and authorities may say who writes a key"},
	{CodeNotConverged, ExitCheck, 0, "members hold different states; after the last write this lasts seconds"},
	{CodeNotFound, ExitNotFound, 404, "nothing is there under that key or name"},
	{CodeNotReady, ExitUnreachable, 503, "the node is of no use to others yet: it starts, has not synced with a peer, or cannot write: 'p2pnode health' shows which, 'p2pnode wait ready' waits"},
	{CodeNotSeen, ExitTimeout, 504, "the write is stored here, but not as many members as asked have confirmed it in time"},
	{CodeNotVerified, ExitCheck, 0, "the proof or a line of the export does not hold, or not for the owner, network or topic that were asked for"},
	{CodeNothingFound, ExitNotFound, 0, "the whole range was searched and holds no nonce that meets the target"},
	{CodeOpenNetwork, ExitRefused, 403, "the network is open and has no access list: network.authorities would name who keeps one"},
	{CodePeerIDMismatch, 0, 0, "another identity answers at the address than the one it was given for"},
	{CodePeerUnreachable, ExitTimeout, 504, "no address of the peer led to it; below the error stands for each address why"},
	{CodePortInUse, ExitConflict, 0, "the port is another process's: stop that one, or listen on port 0 for a free one"},
	{CodeQuotaExceeded, ExitResource, 507, "this node's own state is full: delete keys that are no longer needed"},
	{CodeQuotaNearlyFull, 0, 0, "this node uses four fifths of the 4,096 entries or 1 MiB that one node may have on a topic, beyond which writes fail: delete keys, or write on other nodes or topics"},
	{CodeRelayFull, ExitCheck, 0, "others cannot connect to this node, and the relays that it knows have no place left: run another with --relay-service, or raise network.max_peers there"},
	{CodeRecoveryBlocked, 0, 0, "this node started on an older or empty store, and cannot take back the writes that peers hold: they do not fit its quota or disk, or neither side can dial the other; those peers refuse its new writes until that is fixed"},
	{CodeReservedKey, ExitRefused, 403, "the key is the node's own and cannot be written by hand: choose another"},
	{CodeStateFull, 0, 0, "state.max_memory is full, so this node refuses updates of other nodes and its reads may be out of date: raise the setting and restart the node, or delete keys; it then catches up by itself"},
	{CodeStateNearlyFull, 0, 0, "four fifths of state.max_memory are used; when it is full, this node refuses updates of other nodes: raise the setting and restart the node, or delete keys"},
	{CodeStateRefused, 0, 0, "this node's writes are stored here, but some members refuse them because their state.max_memory is full: raise the setting there, or delete keys"},
	{CodeStopped, ExitUnreachable, 503, "the node is stopping"},
	{CodeStoreCorrupt, ExitResource, 0, "the state file is damaged; it was moved aside, and the node takes its state from its peers"},
	{CodeStoreUnreadable, ExitResource, 503, "the data directory or its state file cannot be read or written: by this user, or at all when the disk fails or is mounted read-only"},
	{CodeSymmetricNAT, ExitCheck, 0, "the router shows this node at another port to each destination, so nobody can be told where to knock, and connections stay relayed: forward the port, or choose another kind of NAT in the router"},
	{CodeTestnetFailed, ExitCheck, 0, "a node of the testnet did not start or did not agree with the others in time: 'p2pnode testnet logs nX' shows why"},
	{CodeTestnetRuns, ExitConflict, 0, "a testnet of that name runs already: use another --name, or 'p2pnode testnet down' first"},
	{CodeTimeout, ExitTimeout, 504, "it did not happen in the time given by --timeout"},
	{CodeTokenScope, ExitRefused, 403, "the token allows less than this: in api.token_file it has scope read, write or admin"},
	{CodeUDPBlocked, ExitCheck, 0, "peers that answer over TCP do not over UDP: something on the way drops it; connections over TCP work, but holes are punched more seldom"},
	{CodeUnknownConfigKey, ExitUsage, 0, "the configuration has a key that means nothing: it is misspelt or in the wrong section"},
	{CodeUnknownHost, ExitUsage, 421, "the request's Host header names another server than this one"},
	{CodeUnknownJob, ExitNotFound, 404, "no job has that id, name or unique prefix: 'p2pnode work ls' lists them"},
	{CodeUnknownMember, ExitNotFound, 404, "no member has that id, unique suffix or name: 'p2pnode members' lists them"},
	{CodeUnknownTestnet, ExitNotFound, 0, "no testnet or node of that name: 'p2pnode testnet status' lists the nodes"},
	{CodeUnknownTopic, ExitNotFound, 404, "the node is not on that topic: start it with --topic"},
	{CodeUnsupportedMedia, ExitUsage, 415, "the request's body is of a content type that the API does not read"},
	{CodeUnusableMultiaddr, ExitUsage, 400, "the address is well-formed, but no node can be dialled there"},
	{CodeValidation, ExitUsage, 422, "the request has wrong or missing fields; all of them are listed"},
	{CodeValueTooLarge, ExitUsage, 413, "a value has at most 64 KiB: store it elsewhere and put its hash here"},
	{CodeVersionConflict, ExitConflict, 412, "the key is at another version than the command asked for: read it again"},
	{CodeWrongAnnounce, ExitCheck, 0, "others cannot connect to an address that network.announce or announce_add has this node tell them: it is not where others see it, or no port is forwarded there"},
	{CodeWrongNetwork, 0, 0, "the peer at an address of network.bootstrap is in another network than this node: correct that address, or network.name"},
}

// Explain returns what is known of a slug. It is safe for concurrent use.
func Explain(code string) (Explanation, bool) {
	i, ok := slices.BinarySearchFunc(explanations[:], code, func(e Explanation, code string) int {
		return strings.Compare(e.Code, code)
	})
	if !ok {
		return Explanation{}, false
	}
	return explanations[i], true
}

// Explanations returns all slugs, sorted.
func Explanations() []Explanation { return slices.Clone(explanations[:]) }

// Error is a failure that an operator can act on. Detail and Hint are sentences for people: lower case, no full stop.
type Error struct {
	Code   string   // slug, see Explain
	Detail string   // what happened, naming the thing
	Lines  []string // more of it, such as a line for each address that was tried; may be nil
	Hint   string   // what to do about it; may be empty
	Exit   int      // exit code of a command that ends with it
	Err    error    // the cause, for errors.Is; not printed again; may be nil
}

// NewError makes an Error whose exit code is the slug's. An unknown slug is a bug and panics.
func NewError(code string, cause error, detail, hint string) *Error {
	e, ok := Explain(code)
	if !ok {
		panic(fmt.Sprintf("node: no explanation for error code %q", code))
	}
	return &Error{Code: code, Detail: detail, Hint: hint, Exit: e.Exit, Err: cause}
}

// StorageError is why a running node could not write to its data directory dir: disk-full or store-unreadable. What it refused for that
// had no effect.
func StorageError(dir string, fault error) *Error {
	if errors.Is(fault, syscall.ENOSPC) {
		return NewError(CodeDiskFull, fault, fmt.Sprintf("no space left in %s; the node goes on, but refuses writes", dir),
			"free some space; a node that refused a write looks again within a minute")
	}
	return NewError(CodeStoreUnreadable, fault, fmt.Sprintf("cannot write to %s: %v; the node goes on, but refuses writes", dir, fault),
		"see that its disk is well and not mounted read-only; if that does not help, start the node again")
}

// Error is the detail alone: the hint is printed on a line of its own.
func (e *Error) Error() string {
	if e.Detail == "" && e.Err != nil {
		return e.Err.Error()
	}
	return e.Detail
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// ExitCode is the exit code for err: 0 for nil, that of an Error in its chain, 7 for a deadline that passed, else 1.
func ExitCode(err error) int {
	var e *Error
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &e):
		return e.Exit
	case errors.Is(err, context.DeadlineExceeded):
		return ExitTimeout
	default:
		return ExitInternal
	}
}
