package api_test

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/client"
)

// The server rejects unknown fields, so the tests with a node cover the unexported types of requests.
func TestLightClientTypesAgreeWithThoseOfTheAPI(t *testing.T) {
	t.Parallel()
	for _, pair := range [][2]any{
		{client.Entry{}, Written{}},
		{client.Change{}, Change{}},
		{client.Member{}, MemberState{}},
		{client.Instance{}, ServiceInstance{}},
		{client.Registration{}, ServiceRegistration{}},
		{client.Event{}, BroadcastEvent{}},
	} {
		own, full := jsonFields("", reflect.TypeOf(pair[0])), jsonFields("", reflect.TypeOf(pair[1]))
		require.NotEmpty(t, own)
		require.Subset(t, full, own, "%T", pair[0])
	}
}

// jsonFields lists the path and the encoding of each leaf in the JSON of a type.
func jsonFields(at string, t reflect.Type) (leaves []string) {
	switch t {
	case reflect.TypeFor[time.Time](), reflect.TypeFor[Time]():
		return []string{at + " time"}
	case reflect.TypeFor[Uint64]():
		return []string{at + " quoted uint64"}
	}
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		return jsonFields(at+" "+t.Kind().String(), t.Elem())
	}
	if t.Kind() != reflect.Struct {
		return []string{at + " " + t.Kind().String()}
	}
	for f := range t.Fields() {
		switch name, option, _ := strings.Cut(f.Tag.Get("json"), ","); {
		case name == "-":
		case name == "" && f.Anonymous:
			leaves = append(leaves, jsonFields(at, f.Type)...)
		case option == "string":
			leaves = append(leaves, jsonFields(at+"."+name+" quoted", f.Type)...)
		default:
			leaves = append(leaves, jsonFields(at+"."+name, f.Type)...)
		}
	}
	return leaves
}
