package apiclient

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"
)

const (
	// maxEventLine bounds one line of a stream: two values of 64 KiB, each as base64 and text, and their fields.
	maxEventLine = 2 << 20
	// maxSpare bounds the buffer that a stream keeps between events. A change of a small value takes 1 to 2 KiB.
	maxSpare = 16 << 10
)

// Event is one server-sent event.
type Event struct {
	ID     uint64 // 0 unless idText is a number
	idText string
	Name   string
	Data   []byte // valid until the next event is read
}

// ErrStreamEnded says that the node closed a stream which had not ended.
var ErrStreamEnded = errors.New("the node closed the stream")

// Stream yields the events of a stream except its pings. It resumes after *lastID unless that is empty, and stores each
// new event ID there. It ends with an error, unless ctx ends or the caller stops.
func (c *Conn) Stream(
	ctx context.Context, method, path string, query url.Values, body []byte, lastID *string,
) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		req, err := c.Request(ctx, method, path, query, body)
		if err == nil {
			err = c.stream(req, lastID, yield)
		}
		if err != nil && ctx.Err() == nil {
			yield(Event{}, err)
		}
	}
}

func (c *Conn) stream(req *http.Request, lastID *string, yield func(Event, error) bool) error {
	req.Header.Set("Accept", "text/event-stream")
	if *lastID != "" {
		req.Header.Set("Last-Event-ID", *lastID)
	}
	resp, err := c.Send(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for e, err := range ReadEvents(resp.Body) {
		*lastID = cmp.Or(e.idText, *lastID)
		switch {
		case err != nil:
			return c.unreachable(err)
		case e.Name == "ping":
			continue
		case e.Name == "error":
			if problem, ok := parseProblem(e.Data); ok {
				return problem
			}
			return fmt.Errorf("the stream ended with a malformed error: %.64q", e.Data)
		case !yield(e, nil):
			return nil
		}
	}
	return c.unreachable(ErrStreamEnded)
}

// ReadEvents parses server-sent events as specified in section 9.2.6 of the HTML standard, except for CR line endings.
func ReadEvents(r io.Reader) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		lines := bufio.NewScanner(r)
		lines.Buffer(nil, maxEventLine)
		e := Event{}
		var spare []byte // the buffer of an earlier event
		for lines.Scan() {
			line := lines.Bytes()
			if len(line) == 0 {
				if e.Data != nil && !yield(e, nil) {
					return
				}
				if e.Data != nil && cap(e.Data) <= maxSpare {
					spare = e.Data[:0]
				}
				e = Event{}
				continue
			}
			field, value, _ := bytes.Cut(line, []byte(":"))
			value = bytes.TrimPrefix(value, []byte(" "))
			switch string(field) {
			case "event":
				e.Name = string(value)
			case "id":
				e.idText = string(value)
				e.ID, _ = strconv.ParseUint(e.idText, 10, 64)
			case "data":
				if e.Data != nil {
					e.Data = append(e.Data, '\n')
				} else if len(value) > 0 {
					e.Data = spare
				}
				e.Data = append(e.Data, value...)
			}
		}
		if err := lines.Err(); err != nil {
			yield(Event{}, err)
		}
	}
}
