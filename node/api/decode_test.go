package api_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/gossipstate/replica"
	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// awkward are pieces of text that JSON escapes or replaces.
var awkward = []string{"", "a", `"`, `\`, "\n", "\x00", "<&>", "é", "\u2028", "😀", "\xff", `"next_cursor":`, "a plain run of ASCII text"}

// fill sets v to a random value, with at most depth levels of pointers, slices and maps.
func fill(r *rand.Rand, v reflect.Value, depth int) {
	switch kind := v.Kind(); {
	case !v.CanSet():
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.UnixMilli(r.Int64N(1 << 42))))
	case v.Type() == reflect.TypeFor[json.RawMessage]():
		v.SetBytes([]byte(`{"a":[1,"b"]}`))
	case kind == reflect.Struct:
		for _, field := range v.Fields() {
			fill(r, field, depth)
		}
	case kind == reflect.String:
		v.SetString(awkward[r.IntN(len(awkward))] + awkward[r.IntN(len(awkward))])
	case kind == reflect.Bool:
		v.SetBool(r.IntN(2) == 0)
	case v.CanInt():
		v.SetInt(int64(r.Uint64()) >> r.IntN(64))
	case v.CanUint():
		v.SetUint(r.Uint64() >> r.IntN(64))
	case v.CanFloat():
		v.SetFloat(r.NormFloat64() * float64(r.Uint64()>>r.IntN(64)))
	case depth == 0 || r.IntN(4) == 0:
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(r, v.Elem(), depth-1)
	case kind == reflect.Slice:
		n := r.IntN(4)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fill(r, v.Index(i), depth-1)
		}
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		for range r.IntN(3) {
			key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			fill(r, key, 0)
			fill(r, value, depth-1)
			v.SetMapIndex(key, value)
		}
	}
}

func TestDecodeAgreesWithPackageJSONOnEveryTypeOfTheAPI(t *testing.T) {
	t.Parallel()
	schemas := apiContract().types
	require.Contains(t, schemas.Map(), "Change")
	for name := range schemas.Map() {
		typ := schemas.TypeFromRef("#/components/schemas/" + name)
		r := rand.New(rand.NewPCG(1, 2))
		for range 30 {
			sent, want, got := reflect.New(typ), reflect.New(typ).Interface(), reflect.New(typ).Interface()
			fill(r, sent.Elem(), 4)
			text, err := json.Marshal(sent.Interface())
			require.NoError(t, err, name)
			require.NoError(t, json.Unmarshal(text, want), name)
			require.NoError(t, whitebox.Decode(text, got), "%s: %s", name, text)
			clear(text) // the result must not refer to it
			require.Equal(t, want, got, name)
		}
	}
}

func TestDecodeRefusesATruncatedResponse(t *testing.T) {
	t.Parallel()
	text := pageOf(t, 2)
	for n := range len(text) {
		require.Error(t, whitebox.Decode(text[:n:n], new(Page[Value])), "%s", text[:n])
	}
}

// pageOf returns the JSON of a page of n entries with values of 100 bytes.
func pageOf(t testing.TB, n int) []byte {
	var page Page[Value]
	for i := range n {
		v := replica.Value{Key: fmt.Sprint("key/", i), Owner: testPeer(1), Value: []byte(strings.Repeat("v", 100)), Written: time.Unix(1<<30, 0)}
		page.Items = append(page.Items, changeOf(replica.Event{New: v}).Value)
	}
	text, err := json.Marshal(page)
	require.NoError(t, err)
	return text
}

func BenchmarkDecodePage(b *testing.B) {
	text := pageOf(b, listPage)
	for name, unmarshal := range map[string]func([]byte, any) error{"decode": whitebox.Decode, "json": json.Unmarshal} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(text)))
			for b.Loop() {
				require.NoError(b, unmarshal(text, new(Page[Value])))
			}
		})
	}
}
