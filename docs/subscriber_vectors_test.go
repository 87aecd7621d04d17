package docs_test

// This file holds the checks of SUBSCRIBER.md, and runs the vectors that the page names against them.

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/p2pnode/p2pnode/gossipstate/wire/pb"
)

// specLimits are those of one owner.
type specLimits struct {
	entries uint32
	bytes   uint64
}

func specVerifyDigest(limits specLimits, network, topic string, signed *pb.SignedDigest) (*pb.Digest, error) {
	d := new(pb.Digest)
	if err := proto.Unmarshal(signed.GetDigest(), d); err != nil {
		return nil, err
	}
	message := fmt.Appendf(nil, "p2pnode/digest/1%c%s%c%s%s", len(network), network, len(topic), topic, signed.GetDigest())
	switch {
	case len(d.Owner) != 32, len(d.Root) != 32, d.Generation == 0, d.Version == 0, d.Floor > d.Version:
		return nil, errors.New("wrong field")
	case (d.Entries == 0) != bytes.Equal(d.Root, make([]byte, 32)):
		return nil, errors.New("wrong root")
	case len(signed.Digest) > 512, d.Entries > limits.entries, d.Bytes > limits.bytes:
		return nil, errors.New("too large")
	case !ed25519.Verify(d.Owner, message, signed.Signature):
		return nil, errors.New("wrong signature")
	}
	return d, nil
}

func specCheckEntry(e *pb.Entry) error {
	switch {
	case len(e.Key) == 0, !utf8.Valid(e.Key), !utf8.Valid(e.ContentType), e.Clock == 0, e.Version == 0, e.Tombstone && len(e.Value) > 0:
		return errors.New("wrong entry")
	case len(e.Key) > 256, len(e.Value) > 64<<10, len(e.ContentType)+len(e.Ext) > 1<<10:
		return errors.New("too large")
	}
	return nil
}

func specVerify(limits specLimits, network, topic string, u *pb.Update) (*pb.Digest, error) {
	d, err := specVerifyDigest(limits, network, topic, u.Signed)
	if err != nil {
		return nil, err
	}
	if u.Previous > d.Version || len(u.Entries) > 4096 || u.More && len(u.Entries) == 0 {
		return nil, errors.New("wrong update")
	}
	last := new(pb.Entry)
	for _, e := range u.Entries {
		switch {
		case specCheckEntry(e) != nil, e.Version <= u.Previous, e.Version > d.Version, e.Tombstone && e.Version <= d.Floor:
			return nil, errors.New("wrong entry")
		case cmp.Or(cmp.Compare(e.Version, last.Version), bytes.Compare(e.Key, last.Key)) <= 0:
			return nil, errors.New("wrong order")
		}
		last = e
	}
	return d, nil
}

func TestRulesOfTheSubscriberProtocolDecideItsVectors(t *testing.T) {
	var file struct {
		Vectors []struct {
			Name, Kind, Network, Topic, Hex, Tail, Error, Optional string

			Repeat struct {
				Hex   string
				Times int
			}
			Expect struct{ Root struct{ Root string } }
		}
	}
	require.NoError(t, json.Unmarshal([]byte(read(t, "../gossipstate/testdata/vectors.json")), &file))
	limits, decided := specLimits{4096, 1 << 20}, 0
	for _, v := range file.Vectors {
		encoded, err := hex.DecodeString(v.Hex + strings.Repeat(v.Repeat.Hex, v.Repeat.Times) + v.Tail)
		require.NoError(t, err)
		entry, signed, update := new(pb.Entry), new(pb.SignedDigest), new(pb.Update)
		switch {
		case v.Optional != "":
			continue
		case v.Kind == "entry":
			err = cmp.Or(proto.Unmarshal(encoded, entry), specCheckEntry(entry))
		case v.Kind == "root":
			err = proto.Unmarshal(encoded, update)
			require.Equal(t, v.Expect.Root.Root, hex.EncodeToString(specRoot(update.Entries, 0)), v.Name)
		case v.Kind == "signed_digest":
			if err = proto.Unmarshal(encoded, signed); err == nil {
				_, err = specVerifyDigest(limits, v.Network, v.Topic, signed)
			}
		case v.Kind == "update" && len(encoded) > 256<<10:
			err = errors.New("larger than a frame")
		case v.Kind == "update":
			if err = proto.Unmarshal(encoded, update); err == nil {
				_, err = specVerify(limits, v.Network, v.Topic, update)
			}
		default:
			continue
		}
		require.Equal(t, v.Error != "", err != nil, "%s: %v", v.Name, err)
		decided++
	}
	require.GreaterOrEqual(t, decided, 100)
}
