package apiclient

import (
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"
)

// KeyPath is the path of a key below prefix. A key that path cleaning would change goes with its slashes and dots escaped.
func KeyPath(prefix, key string) string {
	if path.Clean("/"+key) != "/"+key {
		return prefix + strings.ReplaceAll(url.PathEscape(key), ".", "%2E")
	}
	segments := strings.Split(key, "/")
	for i, s := range segments {
		segments[i] = url.PathEscape(s)
	}
	return prefix + strings.Join(segments, "/")
}

// DurationParam is d as a parameter, "" when it is zero.
func DurationParam(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

// Params makes a query of name, value pairs; empty values are left out.
func Params(pairs ...string) url.Values {
	v := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			v.Set(pairs[i], pairs[i+1])
		}
	}
	return v
}

// SetCondition makes a write depend on the key's version, unless that is nil, or on an ETag, unless that is empty. Version 0 means that
// the key is absent. The ETag may have its quotes.
func SetCondition(req *http.Request, version *uint64, etag string) error {
	switch {
	case version != nil && etag != "":
		return &Error{Code: CodeBadUsage, Detail: "WriteOptions.IfVersion and IfMatch are mutually exclusive", Hint: "set only IfMatch"}
	case etag != "":
		req.Header.Set("If-Match", strconv.Quote(strings.Trim(etag, `"`)))
	case version == nil:
	case *version == 0:
		req.Header.Set("If-None-Match", "*")
	default:
		req.Header.Set("If-Match", fmt.Sprintf(`"%d"`, *version))
	}
	return nil
}
