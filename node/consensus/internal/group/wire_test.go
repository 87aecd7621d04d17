package group

import (
	"bytes"
	"encoding/hex"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// vectors returns the rows of the table of vectors in section 30 of the protocol. A and B stand for the keys of two nodes, and G for the
// ID of their group.
func vectors(t testing.TB) map[string][]byte {
	text, err := os.ReadFile("../../../../gossipstate/PROTOCOL.md")
	require.NoError(t, err)
	_, section, _ := strings.Cut(string(text), "\n## 30 Consensus\n")
	section, _, _ = strings.Cut(section, "\n## ")
	all := map[string][]byte{}
	for _, row := range regexp.MustCompile("(?m)^\\| ([^|]+) \\| `([0-9a-fABGL ]+)` \\|$").FindAllStringSubmatch(section, -1) {
		names := strings.NewReplacer(" ", "", "A", strings.Repeat("01", 32), "B", strings.Repeat("02", 32),
			"G", hex.EncodeToString(all["group id G"]), "L", hex.EncodeToString(all["list hash L"]))
		all[row[1]], err = hex.DecodeString(names.Replace(row[2]))
		require.NoError(t, err)
	}
	require.NotEmpty(t, all)
	return all
}

func raftFrame(t testing.TB, m *raftpb.Message) []byte {
	body, err := proto.Marshal(m)
	require.NoError(t, err)
	return frame{kindRaft, body}.encode()
}

func TestVectorsOfTheProtocol(t *testing.T) {
	a, b := testPeer(1), testPeer(2)
	list := []peer.ID{a, b}
	free := record{Store: 10, Created: 1 << 30, List: listHash(list)}
	id, ok := endorse(identity{Store: 10}, list, map[peer.ID]record{a: free, b: {recordHead: recordHead{Store: 11, Created: 1<<30 + 1, List: free.List}}})
	require.True(t, ok)
	first, err := decodeSnapshot(id.Founding)
	require.NoError(t, err)
	running := record{recordHead: free.recordHead, roster: first.roster}
	running.Group, running.Term, running.Leader = id.Group, 2, ownerOf(b)
	heartbeat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), To: new(uint64(10)), From: new(uint64(11)), Term: new(uint64(2)), Commit: new(uint64(2))}
	successor := successorID(id.Group, 12, 1<<30+100)
	want := map[string][]byte{
		"list hash L": free.List[:],
		"group id G":  id.Group[:],
		"successor of G by store 12, created at 2^30 + 100": successor[:],
		"first snapshot of G":                               id.Founding,
		"record of A in term 2, led by B":                   running.encode(),
		"hello of B as the leader":                          appendFixed(nil, hello{id.Group, 11, true}),
		"welcome of A":                                      appendFixed(nil, welcome{10}),
		"heartbeat from B to A, term 2, commit 2":           raftFrame(t, heartbeat),
		"request to add A":                                  encodeRequest(id.Group, frame{kindAdd, appendFixed(nil, ownerOf(a))}),
		"tail: entry 7 of term 2, `follows`":                appendFixed(nil, recordTail{Commit: position{7, 2}, Follows: true}),
		"notice of a lease":                                 history{Group: id.Group, Leased: true}.notice(),
		"request `0b` of A, forwarded":                      encodeRequest(id.Group, frame{kindForward, append(appendFixed(nil, forwardHead{ownerOf(a), kindLeader}), 11)}),
		"redirect to B":                                     frame{kindRedirect, appendFixed(nil, ownerOf(b))}.encode(),
		"refusal `no`":                                      textFrame(kindRefused, errors.New("no")).encode(),
	}
	have := vectors(t)
	for name, data := range want {
		require.Equal(t, hex.EncodeToString(data), hex.EncodeToString(have[name]), name)
		delete(have, name)
	}
	require.Len(t, have, 3)
	for name, data := range have {
		if _, _, err = cutRoster(data); strings.HasPrefix(name, "invalid Raft frame") {
			_, err = readMessage(bytes.NewReader(data), 11, 10)
		}
		require.ErrorIs(t, err, errMalformed, name)
	}
	decoded, err := decodeRecord(running.encode())
	require.NoError(t, err)
	require.Equal(t, running, decoded)
	_, err = readMessage(bytes.NewReader(raftFrame(t, heartbeat)), 11, 10)
	require.NoError(t, err)
	_, err = readMessage(bytes.NewReader(raftFrame(t, heartbeat)), 12, 10)
	require.ErrorIs(t, err, errMalformed, "a message under another store's id")
}

func seed(f *testing.F) {
	for _, data := range vectors(f) {
		f.Add(data)
	}
}

func FuzzRecordsAndSnapshots(f *testing.F) {
	seed(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		if r, err := decodeRecord(data); err == nil {
			require.True(t, bytes.HasPrefix(data, r.encode()))
			configured := []peer.ID{testPeer(1)}
			records := map[peer.ID]record{testPeer(1): r}
			require.LessOrEqual(t, len(acceptedGroup{}.learn(configured, records).peers()), maxSeats)
		}
		if s, err := decodeSnapshot(data); err == nil {
			require.Equal(t, data, s.encode())
		}
	})
}

func FuzzStreams(f *testing.F) {
	seed(f)
	f.Add(raftFrame(f, &raftpb.Message{
		Type: raftpb.MsgSnap.Enum(), To: new(uint64(10)), From: new(uint64(11)), Term: new(uint64(2)), Snapshot: snapshot{}.at(5, 2),
	}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if known, request, err := readRequest(bytes.NewReader(data), maxReaderRequest); err == nil {
			require.True(t, bytes.HasPrefix(data, encodeRequest(known, request)))
		}
		if answer, err := readFrame(bytes.NewReader(data), maxReaderRequest); err == nil {
			_, err := result(answer)
			require.Equal(t, answer.kind == kindAnswer, err == nil)
		}
		var h hello
		if readFixed(bytes.NewReader(data), &h) == nil {
			require.True(t, bytes.HasPrefix(data, appendFixed(nil, h)))
		}
		if m, err := readMessage(bytes.NewReader(data), 11, 10); err == nil {
			require.Equal(t, [2]uint64{11, 10}, [2]uint64{m.GetFrom(), m.GetTo()})
			if cs := m.GetSnapshot().GetMetadata().GetConfState(); m.GetType() == raftpb.MsgSnap {
				require.Contains(t, append(cs.GetVoters(), cs.GetLearners()...), uint64(10))
			}
		}
	})
}
