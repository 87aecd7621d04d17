package api

// This file formats ETags, and parses the headers of a conditional write.

import (
	"encoding/binary"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate"
	"github.com/p2pnode/p2pnode/gossipstate/replica"
)

const writeIDDigits = 16

// etagOf returns the ETag of v without quotes: its version, a hyphen, and its write ID in hex.
func etagOf(v *replica.Value) string {
	b := strconv.AppendUint(make([]byte, 0, 40), uint64(v.Clock), 10)
	return string(hex.AppendEncode(append(b, '-'), binary.BigEndian.AppendUint64(nil, v.WriteID())))
}

// parseIfMatch parses an ETag or a bare version, in quotes. For a bare version, write is 0.
func parseIfMatch(header string) (clock gossipstate.Clock, write uint64, ok bool) {
	tag, opened := strings.CutPrefix(header, `"`)
	tag, closed := strings.CutSuffix(tag, `"`)
	digits, id, exact := strings.Cut(tag, "-")
	version, err := strconv.ParseUint(digits, 10, 64)
	if !opened || !closed || err != nil || version == 0 {
		return 0, 0, false
	}
	if !exact {
		return gossipstate.Clock(version), 0, true
	}
	write, err = strconv.ParseUint(id, 16, 64)
	return gossipstate.Clock(version), write, err == nil && write != 0 && len(id) == writeIDDigits
}

// refuseCondition returns an error if r would change something although its condition cannot be checked. Ignoring a condition
// would turn it into a true one.
func refuseCondition(r *http.Request) *Error {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return nil
	}
	writesKey := strings.HasPrefix(r.URL.Path, stateKeys) && (r.Method == http.MethodPut || r.Method == http.MethodDelete)
	for _, name := range []string{"If-Match", "If-None-Match"} {
		switch values := r.Header.Values(name); {
		case len(values) == 0:
		case !writesKey:
			return invalid("header."+name, values[0], "applies only to PUT and DELETE of one key")
		case len(values) > 1:
			return invalid("header."+name, values[1], "may be given only once")
		case values[0] == "":
			return invalid("header."+name, "", "is empty, which is no condition; omit it to write in any case")
		}
	}
	return nil
}

// condition parses If-Match and If-None-Match. It returns a nil clock for no condition, and a clock of 0 if the key must be absent.
func (in *WriteParams) condition() (_ *gossipstate.Clock, write uint64, _ error) {
	switch {
	case in.IfMatch != "" && in.IfNoneMatch != "":
		return nil, 0, invalid("header.If-None-Match", in.IfNoneMatch, "cannot be combined with If-Match")
	case in.IfNoneMatch != "":
		return new(gossipstate.Clock), 0, nil
	case in.IfMatch == "":
		return nil, 0, nil
	}
	clock, write, ok := parseIfMatch(in.IfMatch)
	if !ok {
		return nil, 0, invalid("header.If-Match", in.IfMatch, `is not one ETag or version, such as "7-c1f04e9a52b7d380" or "7"`)
	}
	return &clock, write, nil
}
