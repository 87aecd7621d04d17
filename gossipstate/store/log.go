package store

// This file holds the format of the redo log, a sequence of records:
//
//	CRC-32C u32 | length of the change u32 | number u64 | change | zeros up to a multiple of logBlock
//
// The checksum covers the log's random ID and the rest of the record, so no value in a change, and no record of another log, passes for
// a record. The first record has the number 0 and no change; it identifies the log. The others are numbered consecutively. After a
// checkpoint they start at the second block again, and overwrite older ones.

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
)

const (
	logSuffix    = ".redo"
	oldLogSuffix = ".log" // of release 0.4; clean-up jobs took it for a text log

	// logBlock is a sector. No two records share one, so a torn write cannot damage an earlier record.
	logBlock     = 512
	recordHeader = 16

	logSize   = 1 << 20
	logGrowth = 64 << 10    // the file is filled with zeros ahead of the records, so that their syncs write no metadata
	maxLogged = logSize / 4 // a larger change is not worth writing twice (guess)

	// maxOperations bounds the memory of a checkpoint. Each operation may change another page, and bbolt holds all of those until the
	// commit. About 500 small commits share a checkpoint.
	maxOperations = 1024
	// maxUnused keeps a staggered period long enough to be worth its checkpoint (guess).
	maxUnused = 7.0 / 8

	// The records since the last checkpoint stay in memory. After maxPeriod, more than maxIdleBytes are worth a checkpoint (guesses).
	maxPeriod    = 5 * time.Minute
	maxIdleBytes = 64 << 10
)

// logID is random. The bbolt file names the ID of its log.
type logID [16]byte

// logFile is an open log.
type logFile interface {
	io.WriterAt
	io.Closer
	Sync() error
	// InPlace reports whether the file still has its name, its first record and at least the given size.
	InPlace(id logID, size int64) bool
}

// redoLog is the log of an open store.
type redoLog struct {
	id      logID
	last    uint64 // the last number given to a record, even if writing it failed
	pending change // what the records since the last checkpoint hold
	freed   int    // about how many bytes they delete from the bbolt file
	count   int    // of their operations

	// All nodes store the same changes, so they would all stall for a checkpoint at the same time. A checkpoint that the log has not
	// asked for, such as the first, is therefore followed by a period of a random length.
	stagger bool    // see options
	full    bool    // add has asked for a checkpoint because the period is over
	unused  float64 // the fraction of logSize and maxOperations that this period leaves out

	restarted time.Time // when the period began

	path      string
	damagedAt time.Time // when Open found a defect in it; zero if there is none

	file   logFile // nil if an earlier process wrote the log
	size   int64   // of the file
	offset int64   // of the next record; 0 if none may be written before a checkpoint
}

// createLog replaces the file at path with an empty log, which takes records after a checkpoint.
func createLog(path string, o options) (*redoLog, error) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, fileMode)
	if err != nil {
		return nil, err
	}
	l := &redoLog{path: path, file: dataFile{file, o.noSync}, stagger: o.stagger}
	_, _ = rand.Read(l.id[:]) // never fails
	if _, err = file.Write(l.id.record(0, nil)); err == nil {
		l.size = logBlock
		err = l.grow(logGrowth)
	}
	if err == nil && !o.noSync {
		err = atomicfile.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(err, file.Close(), os.Remove(path))
	}
	return l, nil
}

// dataFile syncs only what is needed to read the contents back.
type dataFile struct {
	*os.File
	noSync bool
}

func (f dataFile) Sync() error {
	if f.noSync {
		return nil
	}
	return syncData(f.File)
}

func (f dataFile) InPlace(id logID, size int64) bool {
	first := make([]byte, logBlock)
	_, errRead := f.ReadAt(first, 0)
	open, errOpen := f.Stat()
	named, errNamed := os.Stat(f.Name())
	if errors.Join(errRead, errOpen, errNamed) != nil {
		return false
	}
	return os.SameFile(open, named) && open.Size() >= size && id.isIn(first)
}

// lost reports whether another program has deleted, renamed, replaced or truncated the log of this process.
func (l *redoLog) lost() bool { return l.file != nil && !l.file.InPlace(l.id, l.size) }

// grow extends the file with zeros. It writes single pages, or Linux would cache larger units and write them back whole.
func (l *redoLog) grow(size int64) error {
	zeros := make([]byte, os.Getpagesize())
	for at := l.size; at < size; {
		end := min(roundUp(at+1, int64(len(zeros))), size)
		if _, err := l.file.WriteAt(zeros[:end-at], at); err != nil {
			return err
		}
		at = end
	}
	if err := l.file.Sync(); err != nil {
		return err
	}
	l.size = size
	return nil
}

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }

func recordSize(length int64) int64 { return roundUp(recordHeader+length, logBlock) }

// add makes c durable, and reports whether it did. If not, the caller must make a checkpoint.
func (l *redoLog) add(c change) bool {
	end := l.offset + recordSize(int64(len(c)))
	needed := end + logBlock // a spare block tells the end of the log from a truncated file
	if l.offset == 0 || len(c) > maxLogged {
		return false
	}
	operations, err := c.operations()
	if err != nil {
		return false
	}
	if l.full = max(float64(needed)/logSize, float64(l.count+len(operations))/maxOperations) > 1-l.unused; l.full {
		return false
	}
	if needed > l.size && l.grow(roundUp(needed, logGrowth)) != nil {
		return false
	}
	l.last++
	if !l.write(l.id.record(l.last, c)) {
		l.write(make([]byte, logBlock)) // the record may be on disk all the same
		l.offset = 0
		return false
	}
	l.offset, l.pending = end, append(l.pending, c...)
	l.count += len(operations)
	return true
}

func (l *redoLog) write(b []byte) bool {
	_, err := l.file.WriteAt(b, l.offset)
	return err == nil && l.file.Sync() == nil && !l.lost()
}

// restart follows a checkpoint.
func (l *redoLog) restart() {
	if l.unused = 0; l.stagger && !l.full {
		l.unused = maxUnused * mathrand.Float64()
	}
	l.full, l.restarted = false, time.Now()
	if l.pending, l.freed, l.count = nil, 0, 0; l.file != nil {
		l.offset = logBlock
	}
}

// holdsIdleMemory reports whether the log keeps many records in memory, and fills too slowly to release them soon.
func (l *redoLog) holdsIdleMemory() bool {
	return len(l.pending) > maxIdleBytes && time.Since(l.restarted) > maxPeriod
}

func (l *redoLog) close() {
	if l.file != nil {
		_ = l.file.Close() // every record was synced
	}
}

// dispose removes the file, or renames it if it is damaged.
func (l *redoLog) dispose() error {
	if l.damagedAt.IsZero() {
		return os.Remove(l.path)
	}
	to, err := moveAside(l.path, l.damagedAt)
	if err == nil {
		pruneQuarantines(l.path, to)
	}
	return err
}

func (id logID) record(number uint64, c change) []byte {
	b := make([]byte, recordSize(int64(len(c))))
	binary.BigEndian.PutUint32(b[4:], uint32(len(c)))
	binary.BigEndian.PutUint64(b[8:], number)
	n := copy(b[recordHeader:], c)
	binary.BigEndian.PutUint32(b, id.checksum(b[:recordHeader+n]))
	return b
}

func (id logID) checksum(record []byte) uint32 {
	return crc32.Update(crc32.Checksum(id[:], castagnoli), castagnoli, record[4:])
}

// parseRecord reads the record at the start of b, which has at least a block. Unless it is intact, number and size may be anything.
func (id logID) parseRecord(b []byte) (number uint64, size int64, c change, intact bool) {
	length := int64(binary.BigEndian.Uint32(b[4:]))
	number, size = binary.BigEndian.Uint64(b[8:]), recordSize(length)
	if size > int64(len(b)) || binary.BigEndian.Uint32(b) != id.checksum(b[:recordHeader+length]) {
		return number, size, nil, false
	}
	return number, size, b[recordHeader : recordHeader+length], true
}

// isIn reports whether image begins like the log with this ID.
func (id logID) isIn(image []byte) bool { return bytes.HasPrefix(image, id.record(0, nil)) }

// hasRecords reports whether anything was added to a log of any ID.
func hasRecords(image []byte) bool {
	return len(image) > logBlock && len(bytes.TrimLeft(image[logBlock:], "\x00")) > 0
}

// replay takes the records of image that continue l.last. The last one may be torn: it was not acknowledged. Any other defect is
// returned, and the records before it are taken.
func (l *redoLog) replay(image []byte) error {
	const truncated = damage("is truncated")
	rest := image[logBlock:]
	for {
		if len(rest) < logBlock {
			return truncated
		}
		number, size, c, intact := l.id.parseRecord(rest)
		if number == l.last+1 && size > int64(len(rest)) {
			return truncated
		}
		if number != l.last+1 || !intact {
			break
		}
		if _, err := c.operations(); err != nil {
			return damagef("has an invalid record %d", number)
		}
		l.last, l.pending, rest = number, append(l.pending, c...), rest[size:]
	}
	for ; len(rest) >= logBlock; rest = rest[logBlock:] {
		if number, _, _, intact := l.id.parseRecord(rest); intact && number > l.last {
			return damagef("has record %d but not %d, so it is damaged or newer than the store", number, l.last+1)
		}
	}
	return nil
}
