package api

// This file gives IDs to the events of streams that keep no history, and answers their Last-Event-ID.

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"time"

	"github.com/danielgtaylor/huma/v2"
)

const lastEventID = "Last-Event-ID"

// resumeParam documents the header for every stream.
func resumeParam() *huma.Param {
	return &huma.Param{
		Name: lastEventID, In: "header", Schema: &huma.Schema{Type: huma.TypeString},
		Description: "the last event ID of an earlier connection; the stream then begins with what was missed, or with gap",
	}
}

// sendLatest sends an event that replaces all earlier ones. Its ID is a hash of the data, so a reader that resumes gets the first
// event only if it differs from the last that it saw.
func (s *sender) sendLatest(event string, data any) error {
	encoded, err := json.Marshal(data)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(encoded)
	id, seen := hex.EncodeToString(sum[:8]), s.resumed
	if s.resumed = ""; id == seen {
		return nil
	}
	return s.sendAt(event, id, data)
}

// sendNext sends an event of relayChanges. Its ID is the time in Unix microseconds, made unique within the stream.
func (s *sender) sendNext(event string, data any) error {
	s.number = max(s.number+1, uint64(time.Now().UnixMicro()))
	return s.send(event, s.number, data)
}

// relayChanges is relay for changes that the node cannot repeat. A reader that resumes gets a gap first.
func relayChanges[T any](s *Server, hc huma.Context, seq func(context.Context) iter.Seq2[T, error], send func(*sender, T) (bool, error)) {
	withStart := func(ctx context.Context) iter.Seq2[*T, error] {
		return func(yield func(*T, error) bool) {
			if yield(nil, nil) {
				seq(ctx)(func(v T, err error) bool { return yield(&v, err) })
			}
		}
	}
	relay(s, hc, withStart, func(out *sender, v *T) (bool, error) {
		switch {
		case v != nil:
			return send(out, *v)
		case out.resumed != "":
			return false, out.sendNext(EventGap, Gap{})
		case out.ndjson:
			return false, nil
		}
		// An ID without data is no event. It lets a reader resume that is disconnected before the first change.
		return false, out.write(fmt.Appendf(nil, "id: %d\n\n", time.Now().UnixMicro()))
	})
}
