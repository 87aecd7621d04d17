package api

// This file decodes the JSON that the client receives.

import (
	fastjson "github.com/segmentio/encoding/json"
)

// decode is json.Unmarshal, four times as fast (BenchmarkDecodePage). With package json, decoding is most of the work of listing keys
// and of watching them. The result never refers to text. The server reads requests with package json.
func decode(text []byte, v any) error { return fastjson.Unmarshal(text, v) }
