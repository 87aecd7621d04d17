package replica

import (
	"encoding/hex"
	"encoding/json"
	"os"
	"strings"
	"testing"

	pubsubpb "github.com/libp2p/go-libp2p-pubsub/pb"
	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/internal/holder"
)

// These tests check the values in PROTOCOL.md that other implementations must match: names, peer IDs and message IDs.

func TestProtocolDocumentNamesMatchTheCode(t *testing.T) {
	shows := protocolShows(t)
	const network = "<network>"
	shows("`" + GossipTopic(network, "<topic>") + "`")
	r := Replica{cfg: Config{Network: network}}
	shows("`" + string(r.beatProtocol()) + "`")
	shows("`" + string(r.syncProtocol()) + "`")
	shows("`" + string(r.pollProtocol()) + "`")
	shows("`" + string(r.pushProtocol()) + "`")
	shows("`" + string(r.newsProtocol()) + "`")
	shows("`" + string(r.accessProtocol()) + "`")
	require.Equal(t, r.syncProtocol(), SyncProtocol(network))
	for _, key := range []string{holder.KeyName, holder.KeyAgent, holder.KeyTags, holder.KeyAddrs, holder.KeyIP, holder.KeyCoord} {
		shows("| `" + key + "` |")
	}
}

func TestProtocolDocumentPeerAndMessageIDsMatchTheCode(t *testing.T) {
	shows := protocolShows(t)
	alice, rumor := rumorOfTheVectors(t)
	p := PeerOf(alice)
	shows(hex.EncodeToString([]byte(p)))
	shows(p.String())

	topic := GossipTopic(rumor.Network, rumor.Topic)
	data, err := hex.DecodeString(rumor.Hex)
	require.NoError(t, err)
	id := MessageID(&pubsubpb.Message{From: []byte(p), Topic: &topic, Data: data, Seqno: make([]byte, seqnoLen)})
	shows("id = " + hex.EncodeToString([]byte(id)))
}

// protocolShows returns a function that requires PROTOCOL.md to contain a text. It does not print the file on failure.
func protocolShows(t *testing.T) func(text string) {
	t.Helper()
	b, err := os.ReadFile("../PROTOCOL.md")
	require.NoError(t, err)
	return func(text string) {
		t.Helper()
		require.True(t, strings.Contains(string(b), text), "PROTOCOL.md does not show %s", text)
	}
}

type rumorVector struct{ Name, Network, Topic, Hex string }

// rumorOfTheVectors returns the golden vector of a rumor, and the owner that published it.
func rumorOfTheVectors(t *testing.T) (alice gossipstate.ID, rumor rumorVector) {
	t.Helper()
	b, err := os.ReadFile("../testdata/vectors.json")
	require.NoError(t, err)
	var file struct {
		Keys    []struct{ Name, Owner string }
		Vectors []rumorVector
	}
	require.NoError(t, json.Unmarshal(b, &file))
	require.Equal(t, "alice", file.Keys[0].Name)
	owner, err := hex.DecodeString(file.Keys[0].Owner)
	require.NoError(t, err)
	for _, v := range file.Vectors {
		if v.Name == "update-rumor" {
			rumor = v
		}
	}
	require.NotEmpty(t, rumor.Hex)
	return gossipstate.ID(owner), rumor
}
