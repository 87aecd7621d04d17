package api

// This file holds the format of a backup. It is NDJSON: a head, the lines of owners as in an export, the parts of the log, a report,
// and a checksum. The checksum covers the content of the lines rather than their text, so that a reformatted file stays valid.

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	"github.com/p2pnode/p2pnode/gossipstate/wire"
	"github.com/p2pnode/p2pnode/node/consensus"
)

const (
	backupSchema       = "p2pnode.backup/v1"
	backupLogSchema    = "p2pnode.backup-log/v1"
	backupReportSchema = "p2pnode.backup-report/v1"
	backupEndSchema    = "p2pnode.backup-end/v1"
)

type backupHead struct {
	Schema      string    `json:"schema"`
	Network     string    `json:"network"`
	Authorities []peer.ID `json:"authorities"` // as configured on the node that made the backup
}

type backupLogPart struct {
	Schema string `json:"schema"`
	Part   []byte `json:"part"`
}

type backupEnd struct {
	Schema string `json:"schema"`
	SHA256 string `json:"sha256"`
}

// checksum hashes the content of the lines of a backup.
type checksum struct{ hash.Hash }

// maxLineValues bounds the lines that are decoded without a schema, which takes far more memory than their text. A guess: a
// report has about ten values for each topic.
const maxLineValues = 100_000

// line adds a JSON object in a canonical form: with sorted fields and without white space. Fields of later releases are covered too.
func (c checksum) line(text []byte) error {
	if bytes.Count(text, []byte(","))+bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) > maxLineValues {
		return fmt.Errorf("has more than %d values", maxLineValues)
	}
	var content any
	if err := json.Unmarshal(text, &content); err != nil {
		return broken(err)
	}
	return json.NewEncoder(c).Encode(content)
}

// owner adds the line of an owner, whose signed root covers its entries.
func (c checksum) owner(s *replica.Snapshot) {
	d := s.Digest()
	fmt.Fprintf(c, "%s %x %d %d %x\n", s.Topic(), d.Owner[:], uint64(d.Generation), uint64(d.Version), d.Root[:])
}

func (c checksum) end() backupEnd { return backupEnd{backupEndSchema, hex.EncodeToString(c.Sum(nil))} }

// backupWriter writes the lines of a backup.
type backupWriter struct {
	out     exportWriter
	network string
	sum     checksum
}

func newBackupWriter(out io.Writer, network string) *backupWriter {
	return &backupWriter{exportWriter{out: out}, network, checksum{sha256.New()}}
}

func (w *backupWriter) line(v any) error {
	text, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return errors.Join(w.sum.line(text), w.out.line(json.RawMessage(text)))
}

func (w *backupWriter) owner(s *replica.Snapshot) error {
	w.sum.owner(s)
	return w.out.owner(w.network, s)
}

func (w *backupWriter) end() error { return w.out.line(w.sum.end()) }

// backupReader reads a backup. Every *LineError that it returns is fatal.
type backupReader struct {
	lines  *lineReader
	sum    checksum
	head   backupHead
	log    consensus.Backup
	report BackupReport
}

var errBackupTruncated = errors.New("the end of the backup is missing")

// openBackup reads the first line. The reader fails when ctx ends.
func openBackup(ctx context.Context, in io.Reader) (*backupReader, error) {
	lines, err := newLineReader(ctx, in)
	if err != nil {
		return nil, err
	}
	r := &backupReader{lines: lines, sum: checksum{sha256.New()}}
	line, err := r.lines.read(nil)
	switch schema := schemaOf(line); {
	case errors.Is(err, io.EOF):
		err = errors.New("the file is empty")
	case errors.Is(err, errExportTruncated):
		err = errors.New("is not the complete first line of a backup")
	case err != nil:
		return nil, err
	case line[0] == '[':
		err = errors.New("is a JSON array, but a backup has one object per line: convert it with jq -c '.[]'")
	case schema == exportSchema:
		err = errors.New("this is a state export, not a backup: load it with 'p2pnode state import --adopt'")
	case schema != backupSchema:
		err = fmt.Errorf("is not the first line of a backup, a JSON object with the schema %s", backupSchema)
	default:
		if err = r.decode(line, &r.head); err == nil {
			err = wire.CheckName("network", r.head.Network)
		}
	}
	if err != nil {
		return nil, r.lines.fatal(err)
	}
	return r, nil
}

func (r *backupReader) decode(line []byte, v any) error {
	if err := r.sum.line(line); err != nil {
		return err
	}
	err := json.Unmarshal(line, v)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("%s: unexpected %s", wrong.Field, clip(wrong.Value))
	}
	return err
}

// readAll reads the other lines, and calls take with each owner's state. Nothing may be acted on unless it returns nil.
func (r *backupReader) readAll(o replica.ReadOptions, take func(*replica.Snapshot) error) error {
	for {
		r.lines.foreignLines, r.lines.foreignBytes = 0, 0 // any line that is not part of the backup has ended it
		updates := &updateList{network: r.head.Network, options: o}
		line, err := r.lines.read(updates)
		if errors.Is(err, io.EOF) || errors.Is(err, errExportTruncated) {
			return r.lines.fatal(errBackupTruncated)
		}
		if err != nil {
			return err
		}
		schema := schemaOf(line)
		if schema == backupEndSchema {
			return r.finish(line)
		}
		s, err := r.parse(schema, line, updates)
		if err != nil {
			return r.lines.fatal(err)
		}
		if s != nil {
			r.sum.owner(s)
			if err := take(s); err != nil {
				return err
			}
		}
	}
}

// parse reads a line between the first and the last. It returns a snapshot if the line is that of an owner.
func (r *backupReader) parse(schema string, line []byte, updates *updateList) (*replica.Snapshot, error) {
	switch schema {
	case backupLogSchema:
		var p backupLogPart
		if err := r.decode(line, &p); err != nil {
			return nil, err
		}
		return nil, r.log.Add(p.Part)
	case backupReportSchema:
		return nil, r.decode(line, &r.report)
	}
	return openLine(line, updates, r.head.Network)
}

func (r *backupReader) finish(line []byte) error {
	var end backupEnd
	if json.Unmarshal(line, &end) != nil || end != r.sum.end() || r.report.Schema == "" {
		return r.lines.fatal(errors.New("the checksum does not match: lines were changed, moved, removed or added"))
	}
	switch _, err := r.lines.read(nil); {
	case errors.Is(err, io.EOF):
		return nil
	case err == nil, errors.Is(err, errExportTruncated):
		return r.lines.fatal(errors.New("follows the last line of the backup"))
	default:
		return err
	}
}

// IsBackup is like IsExport, for a backup. Call it first, because a backup also has lines of an export.
func IsBackup(in *bufio.Reader) bool {
	start, _ := in.Peek(min(exportStartLen, in.Size())) // the next read meets the error again
	head, _, _ := bytes.Cut(start, []byte("}"))
	return bytes.Contains(head, []byte(`"authorities"`)) && bytes.Contains(head, []byte(`"p2pnode.backup`))
}

// VerifyBackup checks the signatures and the checksum of a backup without a node, and returns what it holds. It accepts the same forms
// as an ExportReader. An error is a *LineError, or comes from in.
func VerifyBackup(in io.Reader) (BackupReport, error) {
	r, err := openBackup(context.Background(), in)
	if err == nil {
		keepNothing := replica.ReadOptions{Keep: func(_, _ string) bool { return false }}
		err = r.readAll(keepNothing, func(*replica.Snapshot) error { return nil })
	}
	if err != nil {
		return BackupReport{}, err
	}
	return r.report, nil
}
