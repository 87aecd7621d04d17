package api_test

import (
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/stretchr/testify/require"

	. "github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/node/api/internal/whitebox"
)

// All fields have random values, so a field that is added to a type but not to its encoder fails this test.
func TestResponsesAreEncodedAsPackageJSONWould(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 300 {
		var page Page[Value]
		fill(r, reflect.ValueOf(&page).Elem(), 2)
		if i == 0 { // several writes
			page.Items = make([]Value, listPage)
			for k := range page.Items {
				fill(r, reflect.ValueOf(&page.Items[k]).Elem(), 1)
			}
		}
		var written Written
		fill(r, reflect.ValueOf(&written).Elem(), 1)
		plain := written
		plain.Wait, plain.Warning = nil, nil
		for _, v := range []any{page, written, plain} {
			var want, got strings.Builder
			require.NoError(t, huma.DefaultJSONFormat.Marshal(&want, v))
			require.NoError(t, whitebox.Encode(&got, v))
			require.Equal(t, want.String(), got.String())
		}
	}
}

func TestATimeIsEncodedInUTCWithMilliseconds(t *testing.T) {
	t.Parallel()
	for want, at := range map[string]time.Time{
		`null`:                       {},
		`"1970-01-01T00:00:00.000Z"`: time.Unix(0, 0),
		`"1969-12-31T23:59:59.007Z"`: time.Unix(-1, 7_999_999),
		`"2026-03-04T04:06:07.890Z"`: time.Date(2026, 3, 4, 5, 6, 7, 890e6, time.FixedZone("", 3600)),
	} {
		got, err := Time{at}.MarshalJSON()
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	}
}
