package input

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

func gzipped(t testing.TB, text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := io.WriteString(z, text)
	require.NoError(t, errors.Join(err, z.Close()))
	return b.String()
}

var (
	utf16LE = unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	utf16BE = unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
)

func encoded(t testing.TB, e encoding.Encoding, text string) string {
	form, err := e.NewEncoder().String(text)
	require.NoError(t, err)
	return form
}

// savedForms returns text in every accepted encoding, with every line end.
func savedForms(t testing.TB, text string) (forms []string) {
	for _, end := range []string{"\n", "\r\n", "\r"} {
		text := strings.ReplaceAll(text, "\n", end)
		forms = append(forms, text)
		for _, e := range []encoding.Encoding{encoding.Nop, utf16LE, utf16BE} {
			forms = append(forms, encoded(t, e, "\ufeff"+text), encoded(t, e, "\ufeff\ufeff"+text))
		}
	}
	return forms
}

func TestEverySavedFormGivesTheSameText(t *testing.T) {
	for _, text := range []string{"", "a", "\n", "name = \"größe 🙂\"\n\n# end\n", strings.Repeat("ö\n", 5000)} {
		for _, form := range savedForms(t, text) {
			for _, r := range []io.Reader{strings.NewReader(form), iotest.OneByteReader(strings.NewReader(form))} {
				got, err := ReadAll(r, 1<<20)
				require.NoError(t, err, "%q", form)
				require.Equal(t, text, string(got), "%q", form)
			}
		}
	}
}

func TestOtherEncodingsAreRefusedWithTheNameOfTheFile(t *testing.T) {
	const text = "a = 1\n"
	utf32LE, utf32BE := utf32.UTF32(utf32.LittleEndian, utf32.UseBOM), utf32.UTF32(utf32.BigEndian, utf32.UseBOM)
	path := filepath.Join(t.TempDir(), "file")
	for _, content := range []string{
		encoded(t, utf16LE, text), encoded(t, utf16BE, text), encoded(t, utf32LE, text), encoded(t, utf32BE, text), gzipped(t, text),
	} {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		_, err := ReadFile(path, 1<<10)
		require.ErrorContains(t, err, path, "%q", content)
		require.ErrorContains(t, err, "save the file as UTF-8")
	}
}

func TestWindows1252IsNotDamaged(t *testing.T) {
	text, err := ReadAll(strings.NewReader("# gr\xf6\xdfe\r\n"), 1<<10)
	require.NoError(t, err)
	require.Equal(t, "# gr\xf6\xdfe\n", string(text))
}

func gunzipAll(r io.Reader) (string, error) {
	r, err := Gunzip(r)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(r)
	return string(text), err
}

func TestGunzipPassesOtherContentAndExplainsDamage(t *testing.T) {
	whole := gzipped(t, "some text\n")
	for content, want := range map[string]string{"": "", "a": "a", "some text": "some text", whole: "some text\n"} {
		text, err := gunzipAll(strings.NewReader(content))
		require.NoError(t, err)
		require.Equal(t, want, text)
	}
	for content, want := range map[string]string{
		whole[:5]: "truncated", whole[:len(whole)-3]: "truncated", whole[:len(whole)-8] + strings.Repeat("\x00", 8): "damaged",
	} {
		_, err := gunzipAll(strings.NewReader(content))
		require.ErrorIs(t, err, ErrFormat)
		require.ErrorContains(t, err, "the gzip data is "+want)
	}
}

func TestAReadErrorIsPassedOn(t *testing.T) {
	broken := errors.New("broken")
	for _, before := range []string{"", "ab", "abcdefgh"} {
		_, err := ReadAll(io.MultiReader(strings.NewReader(before), iotest.ErrReader(broken)), 1<<10)
		require.Equal(t, broken, err)
	}
	for _, before := range []string{"", "ab", gzipped(t, "some text")[:15]} {
		_, err := gunzipAll(io.MultiReader(strings.NewReader(before), iotest.ErrReader(broken)))
		require.Equal(t, broken, err)
	}
}

func TestTheLimitAppliesToTheDecodedText(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(encoded(t, utf16LE, "\ufeff"+strings.Repeat("x", 2<<10))), 0o600))
	_, err := ReadFile(path, 2<<10)
	require.NoError(t, err)
	_, err = ReadFile(path, 1<<10)
	require.ErrorIs(t, err, ErrTooLarge)
	require.ErrorContains(t, err, path)
}

func FuzzReader(f *testing.F) {
	for _, form := range savedForms(f, "a = 1\n") {
		f.Add(form)
	}
	f.Fuzz(func(t *testing.T, content string) {
		text, err := ReadAll(strings.NewReader(content), 1<<20)
		if err != nil {
			require.True(t, errors.Is(err, ErrFormat) || errors.Is(err, ErrTooLarge), "%v", err)
			return
		}
		require.NotContains(t, string(text), "\r")
		if utf8.ValidString(content) && !strings.ContainsAny(content, "\x00\r\ufeff") {
			require.Equal(t, content, string(text))
		}
	})
}

func TestDeepJSONIsRefusedWithTheLimit(t *testing.T) {
	nested := func(levels int) error {
		return json.Unmarshal([]byte(strings.Repeat("[", levels)+strings.Repeat("]", levels)), new(any))
	}
	require.NoError(t, nested(10_000))
	require.Equal(t, "values are nested more than 10000 levels deep", JSONMistake(nested(10_001)))
}
