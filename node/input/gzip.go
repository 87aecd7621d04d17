package input

import (
	"bufio"
	"bytes"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
)

// Gunzip returns a reader that unpacks r if it is gzipped. It reads the first bytes of r at once.
func Gunzip(r io.Reader) (io.Reader, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	switch magic, err := in.Peek(2); {
	case errors.Is(err, io.EOF):
		return bytes.NewReader(magic), nil // a terminal would wait for more
	case err != nil:
		return nil, err
	case string(magic) != "\x1f\x8b":
		return in, nil
	}
	z, err := gzip.NewReader(in)
	return gzipReader{z}, gzipError(err)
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
