package input

import (
	"bytes"
	"compress/gzip"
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

// savedForms returns text in every encoding, with every line end, with and without byte order marks and gzip.
func savedForms(t testing.TB, text string) (forms []string) {
	for _, e := range []encoding.Encoding{
		encoding.Nop,
		unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
		utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM), utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM),
	} {
		for _, end := range []string{"\n", "\r\n", "\r"} {
			for _, mark := range []string{"", "\ufeff", "\ufeff\ufeff"} {
				form, err := e.NewEncoder().String(mark + strings.ReplaceAll(text, "\n", end))
				require.NoError(t, err)
				forms = append(forms, form, gzipped(t, form))
			}
		}
	}
	return forms
}

func TestEverySavedFormGivesTheSameText(t *testing.T) {
	for _, text := range []string{"", "a", "\n", "name = \"größe 🙂\"\n\n# end\n"} {
		for _, form := range savedForms(t, text) {
			for _, r := range []io.Reader{strings.NewReader(form), iotest.OneByteReader(strings.NewReader(form))} {
				got, err := ReadAll(r, 1<<10)
				require.NoError(t, err, "%q", form)
				require.Equal(t, text, string(got), "%q", form)
			}
		}
	}
}

func TestUnreadableContentIsExplained(t *testing.T) {
	whole := gzipped(t, "some text\n")
	for content, want := range map[string]string{
		whole[:5]:            "gzip data is truncated",
		whole[:len(whole)-3]: "gzip data is truncated",
		whole[:len(whole)-8] + "\x00\x00\x00\x00\x00\x00\x00\x00": "gzip data is damaged",
		"PK\x03\x04rest":       "compressed with zip",
		"\x28\xb5\x2f\xfdrest": "compressed with zstd",
	} {
		_, err := ReadAll(strings.NewReader(content), 1<<10)
		require.ErrorIs(t, err, ErrFormat)
		require.ErrorContains(t, err, want)
	}
}

func TestAReadErrorIsPassedOn(t *testing.T) {
	broken := errors.New("broken")
	for _, before := range []string{"", "ab", "abcdefgh", gzipped(t, "some text")[:15]} {
		_, err := ReadAll(io.MultiReader(strings.NewReader(before), iotest.ErrReader(broken)), 1<<10)
		require.Equal(t, broken, err)
	}
}

func TestTheLimitAppliesToTheDecodedText(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(gzipped(t, strings.Repeat("x", 2<<10))), 0o600))
	_, err := ReadFile(path, 2<<10)
	require.NoError(t, err)
	_, err = ReadFile(path, 1<<10)
	require.ErrorIs(t, err, ErrTooLarge)
	require.ErrorContains(t, err, path)
}

func FuzzReader(f *testing.F) {
	for _, form := range savedForms(f, "a = 1\n")[:24] {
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
