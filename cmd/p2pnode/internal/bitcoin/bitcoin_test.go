package bitcoin

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/btcsuite/btcd/chaincfg/v2"
	"github.com/btcsuite/btcd/wire/v2"
	"github.com/stretchr/testify/require"
)

func emptyTemplate() templateReply {
	return templateReply{Height: 1, PreviousBlockHash: strings.Repeat("0", 64), Bits: "207fffff", CoinbaseValue: new(int64(1000))}
}

func build(t *testing.T, r templateReply) (block wire.MsgBlock) {
	t.Helper()
	template, err := parseTemplate(r, time.Time{})
	require.NoError(t, err)
	b, err := template.Build([]byte{0x51}, 7)
	require.NoError(t, err)
	require.NoError(t, block.Deserialize(bytes.NewReader(b.Data)))
	return block
}

func file(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// serve returns a client of a TLS server that has a fixed reply for each method.
func serve(t *testing.T, replies map[string]string) *Client {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request struct{ Method string }
		if json.NewDecoder(r.Body).Decode(&request) == nil {
			fmt.Fprint(w, replies[request.Method])
		}
	}))
	t.Cleanup(server.Close)
	cert := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	c, err := NewClient(Config{URL: server.URL, CookieFile: file(t, "u:p"), CertFile: file(t, string(cert))})
	require.NoError(t, err)
	return c
}

func TestCoinbaseScriptHasHeightExtranonceAndAux(t *testing.T) {
	for height, prefix := range map[int32]string{1: "51", 16: "60", 17: "0111", 128: "028000", 32768: "03008000"} {
		r := emptyTemplate()
		r.Height, r.CoinbaseAux = height, map[string]string{"flags": "01ab"}
		coinbase := build(t, r).Transactions[0]
		require.Equal(t, prefix+"080700000000000000"+"01ab", hex.EncodeToString(coinbase.TxIn[0].SignatureScript))
		require.False(t, coinbase.HasWitness())
	}
}

func TestEmptyBlockHasTheKnownWitnessCommitment(t *testing.T) {
	r := emptyTemplate()
	r.Rules = []string{"!segwit"}
	const want = "6a24aa21a9ede2f61c3f71d1defd3fa999dfa36953755c690689799962b48bebd836974e8cf9"
	coinbase := build(t, r).Transactions[0]
	require.Equal(t, want, hex.EncodeToString(coinbase.TxOut[1].PkScript))
	require.Equal(t, wire.TxWitness{make([]byte, 32)}, coinbase.TxIn[0].Witness)
}

func TestFullTemplateLosesItsLastTransactionAndFee(t *testing.T) {
	var data strings.Builder
	require.NoError(t, chaincfg.MainNetParams.GenesisBlock.Transactions[0].Serialize(hex.NewEncoder(&data)))
	r := emptyTemplate()
	r.Transactions = []transactionReply{{Data: data.String(), Fee: new(int64(1))}, {Data: data.String(), Fee: new(int64(10)), SigOps: 8}}
	full := build(t, r)
	r.SizeLimit, r.WeightLimit, r.SigOpLimit = full.SerializeSize(), 4*full.SerializeSize(), 8
	require.Len(t, build(t, r).Transactions, 3)
	for _, limit := range []*int{&r.SizeLimit, &r.WeightLimit, &r.SigOpLimit} {
		*limit--
		txs := build(t, r).Transactions
		require.Len(t, txs, 2)
		require.EqualValues(t, 990, txs[0].TxOut[0].Value)
		*limit++
	}
}

func TestUnusableTemplatesAreExplained(t *testing.T) {
	for change, want := range map[string]string{
		`{"rules":["!segwit","other","!signet"]}`: `unknown rule "signet"`,
		`{"coinbasevalue":null}`:                  "no coinbasevalue",
		`{"previousblockhash":"00"}`:              "not a hash",
		`{"bits":"0"}`:                            "target of zero",
		`{"noncerange":"000000000000ffff"}`:       "range of nonces",
		`{"transactions":[{"data":"0100"}]}`:      "transaction 1 is malformed",
	} {
		r := emptyTemplate()
		require.NoError(t, json.Unmarshal([]byte(change), &r))
		_, err := parseTemplate(r, time.Time{})
		require.ErrorContains(t, err, want)
	}
}

func TestVerdictFollowsTheBestChain(t *testing.T) {
	b := &Block{Data: make([]byte, HeaderSize), Height: 1}
	result := func(v any) string { return fmt.Sprintf(`{"result":"%v"}`, v) }
	const null, tooHigh = `{"result":null}`, `{"error":{"code":-8}}`
	for _, c := range []struct {
		reply, tip, atHeight string
		want                 Verdict
	}{
		{null, result(b.Hash()), "", Accepted},
		{result("duplicate"), result("child"), result(b.Hash()), Accepted},
		{null, result("rival"), result("rival"), Stale},
		{result("prev-blk-not-found"), result("genesis"), tooHigh, Stale},
		{result("bad-cb-amount"), result(b.Parent()), tooHigh, Rejected},
		{`{"error":{"code":-22,"message":"decode failed"}}`, result(b.Parent()), tooHigh, Rejected},
		{`{"error":{"code":-28}}`, result(b.Parent()), tooHigh, ""},
		{null, "", "", ""},
	} {
		got, _, err := serve(t, map[string]string{"submitblock": c.reply, "getbestblockhash": c.tip, "getblockhash": c.atHeight}).Submit(t.Context(), b)
		require.Equal(t, c.want, got, c)
		require.Equal(t, c.want == "", err != nil, c)
	}
}

func TestNoTemplateWhileTheNodeSyncs(t *testing.T) {
	encode := func(result any) string {
		reply, err := json.Marshal(map[string]any{"result": result})
		require.NoError(t, err)
		return string(reply)
	}
	for info, want := range map[chainInfo]string{
		{Chain: "test", Blocks: 5, Headers: 5}:                                 "",
		{Chain: "test", Blocks: 5, Headers: 6}:                                 "",
		{Chain: "regtest", InitialBlockDownload: true}:                         "",
		{Chain: "regtest", Blocks: 5, Headers: 6, InitialBlockDownload: true}:  "5 of 6 blocks",
		{Chain: "testnet4", Blocks: 5, Headers: 5, InitialBlockDownload: true}: "initial download, at block 5",
		{Chain: "main", Blocks: 5, Headers: 90}:                                "5 of 90 blocks",
	} {
		c := serve(t, map[string]string{"getblockchaininfo": encode(info), "getblocktemplate": encode(emptyTemplate())})
		for _, longPollID := range []string{"", "earlier"} {
			if _, err := c.Template(t.Context(), longPollID); want == "" {
				require.NoError(t, err, info)
			} else {
				require.ErrorContains(t, err, want, info)
			}
		}
	}
}

func TestPayoutScriptChecksTheChain(t *testing.T) {
	const addr = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4"
	for _, text := range []string{addr, strings.ToUpper(addr) + "\r\n"} {
		script, err := PayoutScript(text, &chaincfg.MainNetParams)
		require.NoError(t, err)
		require.Equal(t, "0014751e76e8199196d454941c45d1b3a323f1433bd6", hex.EncodeToString(script))
	}
	_, err := PayoutScript(addr, &chaincfg.RegressionNetParams)
	require.ErrorContains(t, err, "belongs to mainnet")
	_, err = PayoutScript(addr+"q", &chaincfg.MainNetParams)
	require.ErrorContains(t, err, "not a valid")
}

func TestErrorsDoNotQuoteCredentials(t *testing.T) {
	own := serve(t, nil).url.Host
	for _, cfg := range []Config{
		{URL: "http://u:secret@" + own, CookieFile: file(t, "u:p")},
		{URL: own, CookieFile: "u:secret"},
		{URL: own, CookieFile: file(t, "secret")},
		{URL: own, CookieFile: file(t, "u:secret\nv:secret")},
	} {
		_, err := NewClient(cfg)
		require.Error(t, err)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestCookieIsReadAsWindowsSavesIt(t *testing.T) {
	user, password := (&cookie{path: file(t, "\ufeffuser:pass:word\r\n")}).current()
	require.Equal(t, []string{"user", "pass:word"}, []string{user, password})
}

// parseURL only reads text, so this test resolves and dials nothing.
func TestPlainHTTPBeyondLoopbackNeedsTheFlag(t *testing.T) {
	for text, allowed := range map[string]bool{
		"127.0.0.1:18443": true, "http://[::1]:18443": true, "http://LocalHost": true, "https://node.invalid": true,
		"192.0.2.1:18443": false, "HTTP://node.invalid": false, "http://[2001:db8::1]": false,
		"http://localhost.invalid": false, "http://127.0.0.1.invalid": false,
	} {
		if _, err := parseURL(Config{URL: text}); allowed {
			require.NoError(t, err, text)
		} else {
			require.ErrorContains(t, err, "unencrypted", text)
		}
		_, err := parseURL(Config{URL: text, Plaintext: true})
		require.NoError(t, err, text)
	}
}
