package api_test

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/input"
)

func gzipped(t *testing.T, text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := io.WriteString(z, text)
	require.NoError(t, errors.Join(err, z.Close()))
	return b.String()
}

func utf16(t *testing.T, text string) string {
	encoded, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(t, err)
	return encoded
}

// reencoded returns the export with sorted keys, as jq -S prints it.
func reencoded(t *testing.T, export, indent string) string {
	var b strings.Builder
	enc := json.NewEncoder(&b)
	enc.SetIndent("", indent)
	for line := range strings.Lines(export) {
		var object map[string]any
		require.NoError(t, json.Unmarshal([]byte(line), &object))
		require.NoError(t, enc.Encode(object))
	}
	return b.String()
}

func TestAnExportIsReadInEverySavedForm(t *testing.T) {
	t.Parallel()
	s, owners := importable(t)
	export := exportOf(t, owners...)
	want, err := s.client.Import(t.Context(), strings.NewReader(export), true)
	require.NoError(t, err)
	require.Equal(t, [2]int{2, 1}, [2]int{want.Applied, want.Stale})
	for name, form := range map[string]string{
		"BOM and CRLF": "\ufeff" + strings.ReplaceAll(export, "\n", "\r\n"),
		"UTF-16":       utf16(t, export),
		"blank lines":  "\n" + strings.ReplaceAll(export, "\n", "\n \n") + " ",
		"sorted keys":  reencoded(t, export, ""),
		"indented":     reencoded(t, export, "  "),
		"topic last":   regexp.MustCompile(`("topic":"main"),(.*"updates".*)}`).ReplaceAllString(export, "$2,$1}"),
		"escapes":      strings.ReplaceAll(export, "+", `\u002B`),
		"gzip":         gzipped(t, export),
	} {
		unpacked, err := input.Gunzip(strings.NewReader(form))
		require.NoError(t, err)
		require.True(t, IsExport(bufio.NewReader(input.NewReader(unpacked))), name)
		got, err := s.client.Import(t.Context(), strings.NewReader(form), true)
		require.NoError(t, err, name)
		require.Equal(t, want, got, name)
	}

	_, export = threeOwners(t)
	packed := gzipped(t, export)
	owners, bad, err := readExport(strings.NewReader(packed[:len(packed)-30]))
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(owners), 2, "the lines before the cut are kept")
	require.Contains(t, bad[0], "the gzip data is truncated")

	_, _, err = readExport(strings.NewReader("[" + strings.Join(lines(export), ",") + "]"))
	require.ErrorContains(t, err, "is a JSON array")
}

func TestImportAnswersWithoutWaitingForTheEndOfOtherData(t *testing.T) {
	t.Parallel()
	s, export := serve(t, labNode(t, "n1")), exportOf(t)
	neverEnding := func(text string) io.Reader {
		r, w := io.Pipe()
		t.Cleanup(func() { w.Close() })
		return io.MultiReader(strings.NewReader(text), r)
	}
	_, err := s.client.Import(t.Context(), neverEnding("some text\n"), false)
	require.Equal(t, node.CodeBadExport, codeOf(t, err))

	for _, line := range []string{"y\n", "\n", "{}\n"} {
		report, err := s.client.Import(t.Context(), neverEnding(lines(export)[0]+strings.Repeat(line, maxForeignLines)), false)
		require.NoError(t, err)
		require.Contains(t, report.Problems[len(report.Problems)-1].Detail, "the rest was not read")
	}
}

func TestATokenFileIsReadInEverySavedForm(t *testing.T) {
	t.Parallel()
	hash := fmt.Sprintf("%x", sha256.Sum256([]byte("secret")))
	for _, form := range []string{
		"ci:read:" + hash + "\n", "\ufeff# tokens\r\n\r\nci:read:" + hash + "\r\n", utf16(t, "ci:read:"+hash),
		"ci : READ : " + strings.ToUpper(hash) + "  -\n",
	} {
		cfg := config(t, "tcp://127.0.0.1:0")
		cfg.TokenFile = write(t, "tokens", form)
		s, err := New(idleNode, cfg)
		require.NoError(t, err, "%q", form)
		refused := callWithToken(t.Context(), handlerOf(s), "secret", "POST /v1/stop", "")
		require.Contains(t, refused.problem(t).Detail, "token ci has scope read", "%q", form)
	}
}

func TestAnInvalidHeaderValueIsNotAConnectionFailure(t *testing.T) {
	t.Parallel()
	s := serve(t, idleNode)
	_, badType := s.client.Set(t.Context(), "k", nil, WriteOptions{ContentType: "text/plain\r"})
	_, badToken := s.client.WithToken("sec\nret").Node(t.Context())
	for header, err := range map[string]error{"Content-Type": badType, "Authorization": badToken} {
		require.ErrorContains(t, err, header)
		require.NotContains(t, err.Error(), "sec")
		require.Equal(t, node.ExitUsage, node.ExitCode(err))
	}
}

// printed returns the field text of a value.
func printed(value []byte) *string {
	return changeOf(replica.Event{New: replica.Value{Key: "k", Value: value}}).Value.Text
}

func TestOrdinaryTextIsPrintable(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"a\r\nb", "5\u00a0km", "نامه\u200cها\u200f", "👩\u200d💻", "\ufeffa"} {
		require.Equal(t, &text, printed([]byte(text)))
	}
	for _, data := range []string{"\x00", "\x1b[2J", "\u009b2J", "\xff"} {
		require.Nil(t, printed([]byte(data)))
	}
}
