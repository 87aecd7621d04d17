package api

// This file decodes the JSON that the client receives.

import (
	fastjson "github.com/segmentio/encoding/json"
)

// decode is json.Unmarshal, four times as fast (BenchmarkDecodePage). With package json, decoding is most of the work of listing keys
// and of watching them. The server keeps to package json, so that what it sends and accepts does not depend on another library.
func decode(text []byte, v any) error { return fastjson.Unmarshal(text, v) }
