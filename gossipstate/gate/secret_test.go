package gate

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

const (
	exampleSecret  = "p2psec1_AAECAwQFBgcICQoLDA0OD75F"
	exampleAddress = "/ip4/192.0.2.1/tcp/4747/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"
)

func TestSubscriberPageHasTheVectorsOfTheSecret(t *testing.T) {
	page, err := os.ReadFile("../SUBSCRIBER.md")
	require.NoError(t, err)
	s, err := ParseSecret(exampleSecret)
	require.NoError(t, err)
	const prover, verifier = "12D3KooWK99VoVxNE7XzyBwXEzW7xhK7Gpv85r9F3V3fyKSUKPH5", "12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN"
	from, err := peer.Decode(prover)
	require.NoError(t, err)
	to, err := peer.Decode(verifier)
	require.NoError(t, err)
	var request bytes.Buffer
	require.NoError(t, writeList(&request, []proof{s.prove("test", from, to)}))
	key := s.ForTopic("prices")
	for _, vector := range []string{
		exampleSecret, hex.EncodeToString(s[:]), prover, verifier, hex.EncodeToString(request.Bytes()), hex.EncodeToString(key[:]),
	} {
		require.True(t, strings.Contains(string(page), vector), vector)
	}
}

func TestProofServesOnlyItsPeersAndNetwork(t *testing.T) {
	var s Secret
	want := s.prove("main", "a", "b")
	for _, other := range []proof{s.prove("main", "b", "a"), s.prove("main", "a", "c"), s.prove("main", "", "ab"), s.prove("shop", "a", "b")} {
		require.NotEqual(t, want, other)
	}
}

func TestParseSecretReadsWhatPeopleCopy(t *testing.T) {
	for _, text := range []string{
		exampleSecret, " " + exampleSecret + "\r\n", exampleAddress + "/" + exampleSecret, "host:4747/" + exampleSecret,
		`"` + exampleSecret + `"`, strings.Repeat(exampleAddress+"/"+exampleSecret+"\n", 2),
	} {
		s, err := ParseSecret(text)
		require.NoError(t, err)
		require.Equal(t, exampleSecret, s.Encode())
		require.NotContains(t, fmt.Sprintf("%v %s %#v %+v", s, s, s, []Secret{s}), exampleSecret[8:12])
	}
	typed, err := ParseSecret("correct horse battery staple")
	require.NoError(t, err)
	saved, err := ParseSecret("correct horse battery staple\n")
	require.NoError(t, err)
	require.Equal(t, typed, saved)
}

func TestParseSecretNamesTheFaultWithoutTheText(t *testing.T) {
	for text, want := range map[string]string{
		"hunter2":                                   "at least 16 characters",
		exampleSecret[:len(exampleSecret)-1]:        "mistyped or incomplete",
		strings.Replace(exampleSecret, "E", "F", 1): "mistyped or incomplete",
		exampleAddress:                              "an address without a secret",
		"/run/secrets/p2pnode_secret":               "path",
		`C:\p2pnode\passphrase.txt`:                 "path",
		"${P2PNODE_PASSPHRASE}":                     "not expanded",
		"$(cat /etc/p2pnode/secret)":                "not expanded",
		"{{ vault_p2pnode_secret }}":                "not expanded",
		`"correct horse battery staple"`:            "quotes",
		"p2plink1_EgR0ZXN0IiYAJAgBEiA":              "a link",
	} {
		_, err := ParseSecret(text)
		require.ErrorIs(t, err, ErrBadSecret)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), text)
	}
}

func TestOverlongListIsRefusedBeforeItIsRead(t *testing.T) {
	_, err := readList[proof](bytes.NewReader([]byte{maxSecrets + 1}))
	require.ErrorContains(t, err, "the limit is 16")
}

func TestMembersWithDifferentSecretsEndUpSharingOneAndKeepTheirFirst(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		firsts := rapid.SliceOfNDistinct(rapid.Byte(), 2, 20, rapid.ID).Draw(t, "secrets")
		rings := make([]keyring, len(firsts))
		for i, b := range firsts {
			rings[i].pool([]Secret{{b}})
		}
		for range rings { // as many rounds as a chain needs
			for i := range len(rings) - 1 {
				rings[i].pool(rings[i+1].toProve())
				rings[i+1].pool(rings[i].toProve())
			}
		}
		for i := range rings {
			require.Equal(t, Secret{firsts[i]}, rings[i].accepted()[0])
			require.Contains(t, rings[i].accepted(), Secret{slices.Min(firsts)})
			require.LessOrEqual(t, len(rings[i].accepted()), maxShared)
		}
	})
}

func TestDamagedSecretFileKeepsItsIntactLines(t *testing.T) {
	saved := settlement{shared: []Secret{{2}, {1}}, sharedBy: []Secret{{3}}, protected: true, fresh: []Secret{{4}}}
	loaded, damage := decodeSettlement(append([]byte("\xa5\xa5\n"), saved.encode()...))
	require.Error(t, damage)
	require.Equal(t, saved, loaded)
}

func TestFileMayHoldAPassphraseThatLooksLikeASlip(t *testing.T) {
	_, err := ReadSecret("/x0Zr5+base64/may/begin/with/a/slash\n")
	require.NoError(t, err)
}
