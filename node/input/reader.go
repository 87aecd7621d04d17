// Package input reads files as people save them and values as people type them. The command line, the configuration and the API
// share it, so that each accepts the same forms.
//
// An error from a value parser is a predicate, such as "must be a whole number", for the caller to put after the value's name.
package input

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
)

// ErrFormat is wrapped by errors about a file's content, as opposed to errors in reading it.
var ErrFormat = errors.New("unreadable content")

// ErrTooLarge is wrapped by the error for a text that exceeds its limit.
var ErrTooLarge = errors.New("too large")

// maxPEM limits a certificate chain or a key, in bytes. A guess: real chains have under 10 KiB.
const maxPEM = 1 << 20

// NewReader returns a reader of the text in r as UTF-8 with LF line ends and no byte order mark. It unpacks gzip, and recognises
// UTF-16 and UTF-32 by a byte order mark or by the zero bytes of a first character in ASCII. Any other bytes pass unchanged, so
// the result can be invalid UTF-8. The reader uses constant memory, and does not read from r before it is read itself.
func NewReader(r io.Reader) io.Reader { return &textReader{in: r} }

// ReadAll returns the text in r as NewReader decodes it, or ErrTooLarge if the decoded text has more than limit bytes.
func ReadAll(r io.Reader, limit int) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(NewReader(r), int64(limit)+1))
	if len(text) > limit {
		return nil, fmt.Errorf("%w: the limit is %d KiB", ErrTooLarge, limit>>10)
	}
	return text, err
}

// ReadFile is ReadAll for a file. Its errors name the file.
func ReadFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := ReadAll(f, limit)
	if errors.Is(err, ErrFormat) || errors.Is(err, ErrTooLarge) {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, err
}

// LoadKeyPair is tls.LoadX509KeyPair for PEM files in any form that NewReader accepts.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := ReadFile(certFile, maxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := ReadFile(keyFile, maxPEM)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}

type textReader struct {
	in      io.Reader
	started bool // in is decoded
	afterCR bool
}

func (t *textReader) Read(p []byte) (n int, err error) {
	if !t.started {
		t.in, t.started = decode(unpack(t.in)), true
	}
	n, err = t.in.Read(p)
	if !t.afterCR && bytes.IndexByte(p[:n], '\r') < 0 {
		return n, err
	}
	out := p[:0]
	for _, c := range p[:n] {
		switch {
		case c == '\r':
			out = append(out, '\n')
		case c != '\n' || !t.afterCR:
			out = append(out, c)
		}
		t.afterCR = c == '\r'
	}
	if len(out) == 0 && n > 0 && err == nil {
		return t.Read(p) // only the LF of a CRLF was read
	}
	return len(out), err
}

// peek returns the first four bytes of r, or fewer if it ends, and a reader of the rest. It never reads r again after an error or
// the end, because a terminal would wait for more.
func peek(r io.Reader) (head string, rest io.Reader) {
	var b [4]byte
	for n := 0; n < len(b); {
		read, err := r.Read(b[n:])
		if n += read; err != nil {
			return string(b[:n]), failed{err}
		}
	}
	return string(b[:]), r
}

// unread returns a reader of head followed by rest.
func unread(head string, rest io.Reader) io.Reader {
	return io.MultiReader(strings.NewReader(head), rest)
}

type failed struct{ err error }

func (f failed) Read([]byte) (int, error) { return 0, f.err }

// archives names the compressed formats that are recognised but not unpacked, by their first four bytes.
var archives = map[string]string{"PK\x03\x04": "zip", "\x28\xb5\x2f\xfd": "zstd", "\xfd7zX": "xz", "7z\xbc\xaf": "7z"}

func unpack(r io.Reader) io.Reader {
	head, rest := peek(r)
	if format, ok := archives[head]; ok {
		return failed{fmt.Errorf("%w: the file is compressed with %s; unpack it first, or use gzip", ErrFormat, format)}
	}
	if !strings.HasPrefix(head, "\x1f\x8b") {
		return unread(head, rest)
	}
	z, err := gzip.NewReader(unread(head, rest))
	if err != nil {
		return failed{gzipError(err)}
	}
	return gzipReader{z}
}

type gzipReader struct{ z *gzip.Reader }

func (g gzipReader) Read(p []byte) (int, error) {
	n, err := g.z.Read(p)
	return n, gzipError(err)
}

// gzipError explains an error that is caused by the compressed data, and returns any other unchanged.
func gzipError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: the gzip data is truncated", ErrFormat)
	case errors.Is(err, gzip.ErrChecksum), errors.Is(err, gzip.ErrHeader), errors.As(err, new(flate.CorruptInputError)):
		return fmt.Errorf("%w: the gzip data is damaged (%v)", ErrFormat, err)
	}
	return err
}

// decode converts r to UTF-8 and drops its byte order marks. Tools that add one without looking can leave two.
func decode(r io.Reader) io.Reader {
	head, rest := peek(r)
	if e := encodingOf(head); e != nil {
		head, rest = peek(e.NewDecoder().Reader(unread(head, rest)))
	}
	for range 2 {
		if after, ok := strings.CutPrefix(head, "\ufeff"); ok {
			head, rest = peek(unread(after, rest))
		}
	}
	return unread(head, rest)
}

// encodingOf returns the encoding of a text that begins with head, or nil for UTF-8.
func encodingOf(head string) encoding.Encoding {
	if len(head) < 2 {
		return nil
	}
	ascii := func(c byte) bool { return 0 < c && c < 0x80 }
	switch {
	case head == "\xff\xfe\x00\x00", ascii(head[0]) && head[1:] == "\x00\x00\x00":
		return utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)
	case head == "\x00\x00\xfe\xff", len(head) == 4 && head[:3] == "\x00\x00\x00" && ascii(head[3]):
		return utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)
	case head[:2] == "\xff\xfe", ascii(head[0]) && head[1] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case head[:2] == "\xfe\xff", head[0] == 0 && ascii(head[1]):
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	}
	return nil
}
