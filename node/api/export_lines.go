package api

// This file splits an export or a backup into its lines. The line of an owner can have 100 MiB, nearly all of it in the list
// "updates". The strings of that list are therefore cut out and verified as they arrive, and only the rest is parsed as JSON.

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/node/input"
)

// The maximum length of a line in bytes, excluding the newline.
const (
	// MaxExportLine applies to each update, and to the line without them. A whole owner at the base limits takes 2 MiB.
	MaxExportLine = 4 << 20
	// maxOwnerLine includes the updates. An owner at the large limits takes 103 MiB.
	maxOwnerLine = 128 << 20
)

// After this many consecutive lines that are blank or not part of an export, or this many bytes of them, the rest is taken for
// other data. A guess: damage to a file affects less, and endless input must not be read for ever.
const (
	maxForeignLines = 1000
	maxForeignBytes = 32 << 20
)

var errExportTruncated = errors.New("ends too early: the file is truncated; export again, or use the lines before this one")

// lineReader reads one JSON object at a time, which may be indented over several lines.
type lineReader struct {
	in      *bufio.Reader
	stopped func() error // reports that the result is no longer needed
	line    int
	object  objectText

	foreignLines, foreignBytes int // since the last line that was part of an export
}

func newLineReader(ctx context.Context, in io.Reader) (*lineReader, error) {
	in, err := input.Gunzip(in)
	if errors.Is(err, input.ErrFormat) {
		return nil, &LineError{Line: 1, Err: err, Fatal: true}
	}
	return &lineReader{in: bufio.NewReaderSize(input.NewReader(in), 64<<10), stopped: ctx.Err}, err
}

func (r *lineReader) fatal(err error) error {
	return &LineError{Line: max(1, r.line), Err: err, Fatal: true}
}

// read returns the text of the next object, which is not empty, and is valid until the next call. It moves the object's updates to
// updates, or drops them if that is nil.
func (r *lineReader) read(updates *updateList) ([]byte, error) {
	for ; ; r.foreignLines++ {
		if r.foreignLines >= maxForeignLines || r.foreignBytes >= maxForeignBytes {
			return nil, r.fatal(fmt.Errorf("%d lines or %d MiB in a row are not part of an export, so the rest was not read",
				maxForeignLines, maxForeignBytes>>20))
		}
		r.object = objectText{text: r.object.text[:0], update: r.object.update[:0], updates: updates}
		err := r.readObject()
		r.foreignBytes += r.object.size
		switch text := bytes.TrimSpace(r.object.text); {
		case err != nil && !errors.Is(err, io.EOF):
			return nil, err
		case len(text) == 0 && err != nil:
			return nil, io.EOF
		case err != nil && !json.Valid(text): // valid JSON only lacks the last line end, which editors remove
			return nil, r.fatal(errExportTruncated)
		case len(text) > 0:
			return text, nil
		}
	}
}

// readObject reads one line, or the lines from "{" to "}". It returns io.EOF if the input ends before a line end.
func (r *lineReader) readObject() error {
	line, err := r.readLine()
	if err != nil || string(line) != "{" || !r.indented() {
		return err
	}
	for {
		if line, err := r.readLine(); err != nil || string(line) == "}" {
			return err
		}
	}
}

// indented reports whether the next line begins with white space.
func (r *lineReader) indented() bool {
	next, err := r.in.Peek(1)
	return err == nil && (next[0] == ' ' || next[0] == '\t')
}

// readLine adds the next line to the object. It also returns the line without trailing white space, unless it is long.
func (r *lineReader) readLine() (short []byte, err error) {
	for first := true; ; first = false {
		if err := r.stopped(); err != nil {
			return nil, err
		}
		piece, err := r.in.ReadSlice('\n')
		if first && len(piece) > 0 {
			r.line++
		}
		if r.line == 1 && bytes.IndexByte(piece, 0) >= 0 { // later zeros are damage, which spoils only their line
			return nil, r.fatal(input.ErrNotText)
		}
		if tooLong := r.object.add(piece); tooLong != nil {
			return nil, r.fatal(tooLong)
		}
		switch {
		case errors.Is(err, input.ErrFormat):
			return nil, r.fatal(err)
		case errors.Is(err, bufio.ErrBufferFull):
		case first:
			return bytes.TrimRight(piece, " \t\n"), err
		default:
			return nil, err
		}
	}
}

// objectText collects the text of an object, except for the strings in its list "updates" and the commas between them.
type objectText struct {
	text    []byte
	size    int // of all that was added
	updates *updateList

	gap      int    // where the text after the last quote begins
	update   []byte // the string that is being cut out, with its opening quote; empty outside of one
	inList   bool   // the last quote has closed an update
	wasFound bool   // the list has begun
}

// add takes the next piece. The only errors are those of the limits.
func (o *objectText) add(piece []byte) error {
	if o.size += len(piece); o.size > maxOwnerLine {
		return fmt.Errorf("is longer than %d MiB", maxOwnerLine>>20)
	}
	for quoted := true; quoted; {
		var part []byte
		part, piece, quoted = bytes.Cut(piece, []byte(`"`))
		switch {
		case len(o.update)+len(part) > MaxExportLine && len(o.update) > 0:
			return fmt.Errorf("has an update that is longer than %d MiB", MaxExportLine>>20)
		case len(o.update) > 0:
			o.update = append(o.update, part...)
		case len(o.text)+len(part) > MaxExportLine+1:
			return fmt.Errorf("is longer than %d MiB", MaxExportLine>>20)
		default:
			o.text = append(o.text, part...)
		}
		if quoted {
			o.addQuote()
		}
	}
	return nil
}

func (o *objectText) addQuote() {
	before, gap := o.text[:o.gap], bytes.Trim(o.text[o.gap:], " \t\n")
	switch {
	case len(o.update) > 0:
		if o.updates != nil {
			o.updates.add(o.text, append(o.update, '"'))
		}
		o.update, o.inList = o.update[:0], true
	case o.inList && string(gap) == ",":
		o.text, o.update = before, append(o.update, '"')
	case !o.wasFound && bytes.HasSuffix(before, []byte(`"updates"`)) && listStart.Match(gap):
		o.update, o.wasFound = append(o.update, '"'), true
	default:
		o.text, o.inList = append(o.text, '"'), false
	}
	o.gap = len(o.text)
}

var listStart = regexp.MustCompile(`^:\s*\[$`)

// updateList verifies the updates of one line.
type updateList struct {
	network string
	options replica.ReadOptions

	count  int
	reader *replica.SnapshotReader // nil until the topic is known
	err    error                   // the first; later updates are ignored

	// A signature covers the topic, so the updates must wait if that field follows them.
	waiting      [][]byte
	waitingBytes int
}

// add takes one update as a JSON string. start is the text of the line up to the bracket of the list.
func (l *updateList) add(start, quoted []byte) {
	if l.count++; l.err != nil {
		return
	}
	if l.count == 1 {
		var named struct{ Topic *string }
		if json.Unmarshal([]byte(string(start)+"]}"), &named) == nil && named.Topic != nil {
			l.reader = replica.NewSnapshotReader(l.network, *named.Topic, l.options)
		}
	}
	var update []byte
	switch err := readString(quoted, &update); {
	case err != nil:
		l.err = fmt.Errorf("updates: part %d: %w", l.count, err)
	case l.reader != nil:
		l.err = l.reader.Add(update)
	case l.count > replica.MaxLargeParts:
		l.err = fmt.Errorf("updates: has more than %d parts", replica.MaxLargeParts)
	case l.options.MaxMemory > 0 && l.waitingBytes > l.options.MaxMemory:
		l.err = fmt.Errorf("updates: more than the %d MiB of state.max_memory precede the topic: sort the fields with jq -cS", l.options.MaxMemory>>20)
	default:
		l.waiting, l.waitingBytes = append(l.waiting, update), l.waitingBytes+len(update)
	}
}

// finish returns the snapshot, once the rest of the line has been parsed.
func (l *updateList) finish(topic string, heard time.Time) (*replica.Snapshot, error) {
	if l.reader == nil {
		l.reader = replica.NewSnapshotReader(l.network, topic, l.options)
	}
	for i := 0; i < len(l.waiting) && l.err == nil; i++ {
		l.err, l.waiting[i] = l.reader.Add(l.waiting[i]), nil
	}
	if l.err != nil {
		return nil, l.err
	}
	return l.reader.Finish(heard)
}
