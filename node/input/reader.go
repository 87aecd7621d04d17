// Package input reads files as people save them and values as people type them. The command line, the configuration and the API
// share it, so that each accepts the same forms.
//
// An error from a value parser is a predicate, such as "must be a whole number", for the caller to put after the value's name.
//
// Not a supported API: it may change in any release.
package input

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// ErrFormat is wrapped by errors about a file's content, as opposed to errors in reading it.
var ErrFormat = errors.New("unreadable content")

// ErrNotText is the ErrFormat of a file in an encoding that NewReader does not convert.
var ErrNotText = fmt.Errorf("%w: not UTF-8 text; save the file as UTF-8, without compression", ErrFormat)

// ErrTooLarge is wrapped by the error for a text that exceeds its limit.
var ErrTooLarge = errors.New("too large")

// maxPEM limits a certificate chain or a key, in bytes. A guess: real chains have under 10 KiB.
const maxPEM = 1 << 20

// NewReader returns a reader of the text in r with LF line ends and no byte order mark. It converts UTF-16 to UTF-8 if it has such a
// mark. Any other bytes pass unchanged, so that a parser can name the line that is not UTF-8, or skip it if it is a comment.
func NewReader(r io.Reader) io.Reader {
	// Tools that add a mark without looking leave two.
	return transform.NewReader(r, transform.Chain(unicode.BOMOverride(transform.Nop), unicode.BOMOverride(transform.Nop), &lineEnds{}))
}

// ReadAll returns the text in r as NewReader decodes it. The error is ErrTooLarge if that has more than limit bytes, and ErrNotText
// if it has a zero byte, as UTF-16 without a mark, UTF-32 and compressed files do.
func ReadAll(r io.Reader, limit int) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(NewReader(r), int64(limit)+1))
	switch {
	case len(text) > limit && limit%(1<<20) == 0:
		return nil, fmt.Errorf("%w: the limit is %d MiB", ErrTooLarge, limit>>20)
	case len(text) > limit:
		return nil, fmt.Errorf("%w: the limit is %d KiB", ErrTooLarge, limit>>10)
	case bytes.IndexByte(text, 0) >= 0:
		return nil, ErrNotText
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

// lineEnds is a transform.Transformer that replaces CRLF and CR with LF.
type lineEnds struct{ afterCR bool }

func (l *lineEnds) Reset() { l.afterCR = false }

func (l *lineEnds) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = transform.Nop.Transform(dst, src, atEOF)
	if !l.afterCR && bytes.IndexByte(dst[:nDst], '\r') < 0 {
		return nDst, nSrc, err
	}
	out := dst[:0]
	for _, c := range dst[:nDst] {
		switch {
		case c == '\r':
			out = append(out, '\n')
		case c != '\n' || !l.afterCR:
			out = append(out, c)
		}
		l.afterCR = c == '\r'
	}
	return len(out), nSrc, err
}
