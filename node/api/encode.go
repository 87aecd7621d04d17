package api

// This file encodes responses. Pages of entries and the results of writes, which come in large numbers, are encoded without reflection.

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io"
	"strconv"
	"unicode/utf8"

	"github.com/danielgtaylor/huma/v2"
)

// encodeResponse writes the same bytes as huma's default format.
func encodeResponse(w io.Writer, v any) error {
	switch v := v.(type) {
	case Page[Value]:
		if v.Items != nil {
			return encodePage(w, v)
		}
	case Written:
		if v.Wait == nil && v.Warning == nil {
			return encodeWritten(w, &v)
		}
	}
	return huma.DefaultJSONFormat.Marshal(w, v)
}

func encodeWritten(w io.Writer, v *Written) error {
	buffer := takeBuffer()
	defer returnBuffer(buffer)
	buffer.Grow(1 << 10) // enough for a small value
	b := appendFields(append(buffer.AvailableBuffer(), '{'), &v.Value)
	b = strconv.AppendInt(append(b, `,"peers_sent":`...), int64(v.PeersSent), 10)
	_, err := w.Write(append(b, "}\n"...))
	return err
}

func encodePage(w io.Writer, page Page[Value]) error {
	const chunk = 64 << 10 // bytes per write; the reader receives one while the next is encoded
	buffer := takeBuffer()
	defer returnBuffer(buffer)
	buffer.Grow(2 * chunk)
	b := append(buffer.AvailableBuffer(), `{"items":[`...)
	for i := range page.Items {
		if i > 0 {
			b = append(b, ',')
		}
		if b = append(appendFields(append(b, '{'), &page.Items[i]), '}'); len(b) >= chunk {
			if _, err := w.Write(b); err != nil {
				return err
			}
			b = b[:0]
		}
	}
	if b = append(b, `],"next_cursor":`...); page.NextCursor == nil {
		b = append(b, "null"...)
	} else {
		b = appendString(b, *page.NextCursor)
	}
	_, err := w.Write(append(b, "}\n"...))
	return err
}

// appendFields appends the JSON of v without its braces.
func appendFields(b []byte, v *Value) []byte {
	b = appendString(append(b, `"key":`...), v.Key)
	b = appendString(append(b, `,"owner":`...), v.Owner)
	b = strconv.AppendUint(append(b, `,"version":"`...), uint64(v.Version), 10)
	b = strconv.AppendUint(append(b, `","owner_version":"`...), uint64(v.OwnerVersion), 10)
	if b = append(b, `","value":`...); v.Value == nil {
		b = append(b, "null"...)
	} else {
		b = append(base64.StdEncoding.AppendEncode(append(b, '"'), v.Value), '"')
	}
	b = appendString(append(b, `,"encoding":`...), v.Encoding)
	if v.Text != nil {
		b = appendString(append(b, `,"text":`...), *v.Text)
	}
	b = strconv.AppendInt(append(b, `,"size":`...), int64(v.Size), 10)
	b = appendString(append(b, `,"content_type":`...), v.ContentType)
	b = appendTime(append(b, `,"written":`...), v.Written)
	b = appendTime(append(b, `,"expires":`...), v.Expires)
	b = appendString(append(b, `,"digest":`...), v.Digest)
	b = strconv.AppendBool(append(b, `,"deleted":`...), v.Deleted)
	if v.Author != "" {
		b = appendString(append(b, `,"author":`...), v.Author)
	}
	if v.ETag != "" {
		b = appendString(append(b, `,"etag":`...), v.ETag)
	}
	return b
}

// appendString leaves to package json every string that may need an escape.
func appendString(b []byte, s string) []byte {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= utf8.RuneSelf || c == '"' || c == '\\' {
			return appendEscaped(b, s)
		}
	}
	return append(append(append(b, '"'), s...), '"')
}

func appendEscaped(b []byte, s string) []byte {
	out := bytes.NewBuffer(b)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(s) // neither a string nor a Buffer can fail
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}
