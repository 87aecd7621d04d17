package api

import (
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
)

// proofSchema is the schema name of a Proof. Any change of format gets a new name, because verifiers reject unknown fields.
const proofSchema = "p2pnode.proof/v1"

// MaxProof is the maximum size of a Proof as JSON, in bytes. The largest proof that a node creates is 245 KiB: a 64 KiB value
// both as base64 and as text (up to two bytes per byte), and a path of 256 steps.
const MaxProof = 256 << 10

// maxProofSteps is the maximum height of a Merkle tree: one step for each bit of a key's hash.
const maxProofSteps = 256

// Proof is a Merkle proof, verifiable offline, that an owner signed one entry of one topic. It holds the entry, the digest that
// the owner signed over all its entries, and the path from the entry to the root in that digest. It does not show that the
// entry is still current.
//
// The fields have the names and encodings of gossipstate.Entry, because that is what is signed. Thus Clock corresponds to
// Value.Version, and Version to Value.OwnerVersion.
type Proof struct {
	Schema      string      `json:"schema"` // proofSchema
	Network     string      `json:"network"`
	Topic       string      `json:"topic"`
	Owner       string      `json:"owner"` // peer id
	Key         string      `json:"key"`
	Value       []byte      `json:"value"`          // base64; null when deleted
	Text        *string     `json:"text,omitempty"` // the value as text, if it is printable UTF-8
	Version     Uint64      `json:"version"`        // the owner's version at which the entry was written
	Clock       Uint64      `json:"clock"`          // the key's logical clock
	Deleted     bool        `json:"deleted"`
	ContentType string      `json:"content_type"`
	Written     Uint64      `json:"written"`   // Unix ms, according to the owner
	Expires     Uint64      `json:"expires"`   // Unix ms; 0: never
	Ext         []byte      `json:"ext"`       // base64; fields added by later protocol versions
	Digest      []byte      `json:"digest"`    // base64; the signed bytes, a Digest of the protocol
	Signature   []byte      `json:"signature"` // base64; 64 bytes
	Path        []ProofStep `json:"path"`      // from the entry to the root, at most 256 steps
}

// ProofStep is one inner node on the path from an entry to the root of the owner's Merkle tree.
type ProofStep struct {
	// Bit is the position of the first bit in which the key hashes below this node differ. It decreases along the path. The bit of
	// the entry's key hash at this position determines which side the sibling is on; only that side is covered by the signature.
	Bit     uint8  `json:"bit"`
	Sibling string `json:"sibling"` // hash of the child that does not contain the entry, 64 hex digits
}

// proofOf converts a replica's proof to its API form.
func proofOf(network, topic string, p gossipstate.Proof) (Proof, error) {
	digest, err := wire.UnmarshalDigest(p.Signed.Digest)
	if err != nil {
		return Proof{}, fmt.Errorf("proof of %q: %w", p.Entry.Key, err)
	}
	e := p.Entry
	out := Proof{
		Schema: proofSchema, Network: network, Topic: topic, Owner: text(replica.PeerOf(digest.Owner)), Key: e.Key,
		Version: Uint64(e.Version), Clock: Uint64(e.Clock), Deleted: e.Tombstone, ContentType: e.ContentType,
		Written: Uint64(e.Written), Expires: Uint64(e.Expires), Ext: append([]byte{}, e.Ext...),
		Digest: p.Signed.Digest, Signature: p.Signed.Signature,
		Path: list(p.Path, func(s gossipstate.ProofStep) ProofStep {
			return ProofStep{s.Bit, hex.EncodeToString(s.Sibling[:])}
		}),
	}
	if !e.Tombstone {
		out.Value = append([]byte{}, e.Value...) // encode an empty value as "", because null means no value
		out.Text = printed(e.Value)
	}
	return out, nil
}

// Open converts p to a gossipstate.Proof and returns the domain that p claims to be signed for. It checks only the format; use
// Verify to check the signature.
func (p *Proof) Open() (gossipstate.Proof, wire.Domain, error) {
	domain := wire.Domain{Network: p.Network, Topic: p.Topic}
	if p.Schema != proofSchema {
		return gossipstate.Proof{}, wire.Domain{}, fmt.Errorf("schema: %q is not %s", clip(p.Schema), proofSchema)
	}
	if err := domain.Validate(); err != nil {
		return gossipstate.Proof{}, wire.Domain{}, err
	}
	if n := len(p.Signature); n != ed25519.SignatureSize {
		return gossipstate.Proof{}, wire.Domain{}, fmt.Errorf("signature: has %d bytes, not %d", n, ed25519.SignatureSize)
	}
	path, err := openPath(p.Path)
	if err != nil {
		return gossipstate.Proof{}, wire.Domain{}, err
	}
	return gossipstate.Proof{
		Signed: gossipstate.SignedDigest{Digest: p.Digest, Signature: p.Signature},
		Entry: gossipstate.Entry{
			Key: p.Key, Value: p.Value, Version: gossipstate.Version(p.Version), Clock: gossipstate.Clock(p.Clock),
			Tombstone: p.Deleted, ContentType: p.ContentType, Written: uint64(p.Written), Expires: uint64(p.Expires), Ext: p.Ext,
		},
		Path: path,
	}, domain, nil
}

func openPath(steps []ProofStep) ([]gossipstate.ProofStep, error) {
	if len(steps) > maxProofSteps {
		return nil, fmt.Errorf("path: has more than %d steps", maxProofSteps)
	}
	path := make([]gossipstate.ProofStep, len(steps))
	for i, s := range steps {
		hash, err := hex.DecodeString(s.Sibling)
		if err != nil || len(hash) != len(path[i].Sibling) || hex.EncodeToString(hash) != s.Sibling {
			return nil, fmt.Errorf("path: step %d: sibling: %q is not 64 hex digits in lower case", i, clip(s.Sibling))
		}
		path[i] = gossipstate.ProofStep{Bit: s.Bit, Sibling: [32]byte(hash)}
	}
	return path, nil
}

// Verified is the content of a verified Proof: the entry, its network and topic, and the state in which the owner signed it.
type Verified struct {
	Schema  string `json:"schema"` // p2pnode.verified/v1
	Network string `json:"network"`
	Topic   string `json:"topic"`
	Value
	Generation   Uint64 `json:"generation"`    // the owner's generation when it signed
	StateVersion Uint64 `json:"state_version"` // the version of the owner's whole state when it signed
}

// ProofError reports which part of a Proof failed verification.
type ProofError struct {
	Part string // a field name, or "entry" or "entry or path" if no single field can be identified
	Err  error
}

func (e *ProofError) Error() string { return e.Part + ": " + e.Err.Error() }

// Unwrap returns the underlying error.
func (e *ProofError) Unwrap() error { return e.Err }

// Verify checks offline that p.Owner signed the entry for p.Network and p.Topic. The caller must check that these are the
// expected owner, network and topic. Verify returns a *ProofError or an error from Open.
func (p *Proof) Verify() (Verified, error) {
	proof, domain, err := p.Open()
	if err != nil {
		return Verified{}, err
	}
	digest, err := proof.Verify(domain)
	if err != nil {
		return Verified{}, blame(&proof, domain, err)
	}
	owner := replica.PeerOf(digest.Owner)
	switch {
	case text(owner) != p.Owner:
		return Verified{}, &ProofError{"owner", fmt.Errorf("the digest is signed by %s, not by %q", owner, clip(p.Owner))}
	case p.Text != nil && (p.Deleted || *p.Text != string(p.Value)):
		return Verified{}, &ProofError{"text", errors.New("does not match the value")}
	case (p.Value == nil) != p.Deleted:
		return Verified{}, &ProofError{"value", errors.New("must be null when the key is deleted, and only then")}
	}
	value := valueOf(replica.Value{
		Key: p.Key, Owner: owner, Value: p.Value, Clock: proof.Entry.Clock, Version: proof.Entry.Version,
		ContentType: p.ContentType, Written: unixMilli(p.Written), Expires: unixMilli(p.Expires), Deleted: p.Deleted,
		Root: digest.Root,
	})
	value.ETag = "" // it depends on the author of an adopted entry, which a proof does not establish
	return Verified{
		Schema: "p2pnode.verified/v1", Network: domain.Network, Topic: domain.Topic, Value: value,
		Generation: Uint64(digest.Generation), StateVersion: Uint64(digest.Version),
	}, nil
}

// unixMilli converts an entry's timestamp to a time. 0 becomes the zero time.
func unixMilli(ms Uint64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(int64(ms)).UTC()
}

// blame finds the part of p that caused the verification error err.
func blame(p *gossipstate.Proof, domain wire.Domain, err error) *ProofError {
	digest, digestErr := wire.UnmarshalDigest(p.Signed.Digest)
	if digestErr != nil {
		return &ProofError{"digest", digestErr}
	}
	digestErr = wire.VerifyDigest(domain, &digest, p.Signed)
	switch {
	case errors.Is(err, gossipstate.ErrRootMismatch):
		return &ProofError{"entry or path", fmt.Errorf("they do not lead to the signed root: "+
			"the key, the value, another field of the entry or the path was changed (%w)", gossipstate.ErrRootMismatch)}
	case errors.Is(err, wire.ErrBadSignature):
		return &ProofError{"signature", fmt.Errorf("%s did not sign this digest for network %q, topic %q: "+
			"one of these was changed (%w)", replica.PeerOf(digest.Owner), domain.Network, domain.Topic, wire.ErrBadSignature)}
	case digestErr != nil:
		return &ProofError{"digest", err}
	case p.Entry.Check() != nil:
		return &ProofError{"entry", err}
	}
	return &ProofError{"path", err}
}
