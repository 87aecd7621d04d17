package history

// This file appends frames to the files of one topic, and keeps those within their limit.

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// segmentsPerJournal is the number of files among which the limit is divided. The oldest is dropped as a whole.
const segmentsPerJournal = 16

// journal is the files of one topic. It is not safe for concurrent use.
type journal struct {
	dir      string
	limit    int64     // bytes of all segments
	segments []segment // oldest first
	sealed   bool      // the next frame needs a new segment
	end      end
}

// end describes the latest frame, whether or not it could be written.
type end struct {
	number uint64
	time   int64
}

// segment is one file, which is named after the number of its first frame.
type segment struct {
	first uint64
	size  int64
}

const segmentSuffix = ".log"

func (s segment) path(dir string) string {
	return filepath.Join(dir, fmt.Sprintf("%016x%s", s.first, segmentSuffix))
}

// listSegments returns the segments in dir, oldest first.
func listSegments(dir string) (all []segment, _ error) {
	files, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, file := range files {
		first, _ := strconv.ParseUint(strings.TrimSuffix(file.Name(), segmentSuffix), 16, 63)
		s := segment{first: first}
		if info, err := file.Info(); err == nil && info.Mode().IsRegular() && s.path("") == file.Name() {
			s.size = info.Size()
			all = append(all, s)
		}
	}
	return all, err
}

// read calls visit for each frame until it returns false. It stops with an error at the first damaged frame.
func (s segment) read(dir string, visit func(*frame) bool) error {
	file, err := os.Open(s.path(dir))
	if err != nil {
		return err
	}
	defer file.Close()
	var buffer bytes.Buffer
	for in := bufio.NewReader(file); ; {
		f, err := readFrame(in, &buffer)
		if err == io.EOF {
			return nil
		}
		if err != nil || !visit(f) {
			return err
		}
	}
}

// open finds the end of the journal, for which it reads only the newest segment. It returns the last intact frame there, or nil.
// The journal can be used after an error too.
func (j *journal) open() (last *frame, err error) {
	if j.segments, err = listSegments(j.dir); len(j.segments) == 0 {
		return nil, err
	}
	newest := j.segments[len(j.segments)-1]
	err = newest.read(j.dir, func(f *frame) bool { last = f; return true })
	j.sealed, j.end = err != nil || last == nil, end{number: newest.first}
	if last != nil {
		j.end = end{max(last.number, newest.first), last.time}
	}
	return last, err
}

// skip leaves a hole for frames that were dropped. time is that of the latest.
func (j *journal) skip(time int64) { j.end = end{j.end.number + 1, time} }

// append numbers and writes f. After an error its number stays unused, which readers see as a gap.
func (j *journal) append(f *frame) error {
	f.previous = j.end.time
	j.skip(f.time)
	f.number = j.end.number
	data := f.encode()
	if err := j.trim(int64(len(data))); err != nil {
		return err
	}
	if !j.canExtend() {
		if err := os.MkdirAll(j.dir, 0o700); err != nil {
			return err
		}
		j.segments, j.sealed = append(j.segments, segment{first: f.number}), false
	}
	return j.extend(data)
}

// trim deletes the oldest segments until there is room for so many more bytes.
func (j *journal) trim(more int64) error {
	for _, s := range j.segments {
		more += s.size
	}
	for more > j.limit && len(j.segments) > 0 {
		if err := os.Remove(j.segments[0].path(j.dir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		more, j.segments = more-j.segments[0].size, j.segments[1:]
	}
	return nil
}

// canExtend reports whether the newest segment has room, and is as this journal has left it.
func (j *journal) canExtend() bool {
	if j.sealed || len(j.segments) == 0 {
		return false
	}
	newest := j.segments[len(j.segments)-1]
	info, err := os.Stat(newest.path(j.dir))
	return err == nil && info.Size() == newest.size && newest.size < j.limit/segmentsPerJournal
}

// extend appends data to the newest segment. It undoes a failed write, so that a full disk does not fill the directory with fragments.
func (j *journal) extend(data []byte) error {
	newest := &j.segments[len(j.segments)-1]
	path := newest.path(j.dir)
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err == nil {
		_, err = file.Write(data)
		err = errors.Join(err, file.Close())
	}
	switch {
	case err == nil:
		newest.size += int64(len(data))
	case newest.size > 0:
		_ = os.Truncate(path, newest.size) // otherwise canExtend notices the fragment
	default:
		_ = os.Remove(path) // it may not exist
		j.segments, j.sealed = j.segments[:len(j.segments)-1], true
	}
	return err
}
