package client

import (
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/api"
)

func TestDependsOnlyOnTheStandardLibrary(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "-f", "{{if not .Standard}}{{.ImportPath}}{{end}}").Output()
	require.NoError(t, err)
	packages := strings.Fields(strings.ReplaceAll(string(out), "github.com/p2pnode/p2pnode/", ""))
	require.ElementsMatch(t, []string{"node/internal/locate", "node/internal/apiclient", "node/client"}, packages)
}

func TestJSONTypesAgreeWithPackageAPI(t *testing.T) {
	for _, pair := range [][2]any{
		{Entry{}, api.Written{}},
		{Change{}, api.Change{}},
		{txn{}, api.Txn{}},
		{topics{}, api.Topics{}},
		{page[Member]{}, api.Page[api.Member]{}},
		{Member{}, api.MemberState{}},
		{page[Instance]{}, api.ServiceInstances{}},
		{registrationBody{}, api.ServiceRegistration{}},
		{Event{}, api.BroadcastEvent{}},
	} {
		own, full := jsonFields("", reflect.TypeOf(pair[0])), jsonFields("", reflect.TypeOf(pair[1]))
		require.NotEmpty(t, own)
		require.Subset(t, full, own, "%T", pair[0])
	}
}

// jsonFields lists the path and the encoding of each leaf in the JSON of a type.
func jsonFields(at string, t reflect.Type) (leaves []string) {
	switch t {
	case reflect.TypeFor[time.Time](), reflect.TypeFor[api.Time]():
		return []string{at + " time"}
	case reflect.TypeFor[api.Uint64]():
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
