package service

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestValidateNamesTheInvalidField(t *testing.T) {
	for field, c := range map[string]struct {
		set       func(*Definition, string)
		good, bad []string
	}{
		"name": {func(d *Definition, s string) { d.Name = s },
			[]string{"a", "node_exporter", "3d-view", strings.Repeat("a", 63)},
			[]string{"", "Web", "a.b", "_web", "web-", "a/b", "a b", "wéb", strings.Repeat("a", 64)}},
		"id": {func(d *Definition, s string) { d.ID = s }, []string{"", "web-2"}, []string{"_maintenance"}},
		"address": {func(d *Definition, s string) { d.Address = s },
			[]string{"10.0.0.7", "fd00::7", "DB.example.com."},
			[]string{"0.0.0.0", "::", "10.0.0.256", "db:80", "a..b", "db;x", "fe80::1%\n", "http://db"}},
		"tags": {func(d *Definition, s string) { d.Tags = []string{s} },
			[]string{"rule=Host(`a`)\n", strings.Repeat("a", 32<<10)},
			[]string{"", "\xff", strings.Repeat("a", 32<<10+1)}},
		"meta": {func(d *Definition, s string) { d.Meta = map[string]string{s: ""} }, []string{"a.b"}, []string{"", "\xff"}},
		"check_http": {func(d *Definition, s string) { d.CheckHTTP = s },
			[]string{"https://[::1]/up?a=b"}, []string{"localhost:80", "ftp://a", "http://", "http://a:99999"}},
		"check_tcp": {func(d *Definition, s string) { d.CheckTCP = s }, []string{":80", "db:80", "[::1]:80"}, []string{"80", "db:0", "::1:80"}},
		"interval": {func(d *Definition, s string) { d.CheckTCP = ":1"; d.Interval, _ = time.ParseDuration(s) },
			[]string{"0", "100ms", "24h"}, []string{"-1s", "99ms", "25h"}},
	} {
		d := Definition{Name: "web", Port: 80}
		for _, s := range c.good {
			c.set(&d, s)
			require.NoError(t, d.Validate())
			record := Record{}.Redefined(d.WithDefaults(), false)
			decoded, err := Decode(record.ID, record.Encode())
			require.NoError(t, err)
			require.Equal(t, d.WithDefaults(), decoded.Definition())
		}
		for _, s := range c.bad {
			c.set(&d, s)
			var e *FieldError
			require.ErrorAs(t, d.Validate(), &e, "%s %q", field, s)
			require.Equal(t, field, e.Field)
		}
	}
	require.ErrorContains(t, Definition{Name: "a", Port: 1, CheckTCP: ":1", CheckHTTP: "http://a"}.Validate(), "one check")
	require.ErrorContains(t, Definition{Name: "a", Port: 1, Interval: time.Second}.Validate(), "only to a check")
}

const protocolExample = `{"name":"web","port":8080,"check":"tcp","checked":"7","target":"127.0.0.1:8080","interval_ms":10000,"timeout_ms":5000}`

func TestResultCountsForOneGenerationAndEndpoint(t *testing.T) {
	d := Definition{Name: "web", Port: 8080, CheckTCP: "127.0.0.1:8080"}.WithDefaults()
	r := Record{}.Redefined(d, false)
	require.True(t, r.At(7).Pending)
	r = r.WithResult(7, nil)
	require.Equal(t, protocolExample, string(r.Encode()))
	require.False(t, r.At(7).Failing)
	require.True(t, r.At(8).Failing)

	d.Tags = []string{"v2"}
	require.False(t, r.Redefined(d, false).At(7).Failing)
	d.Port++
	require.True(t, r.Redefined(d, false).At(7).Pending)
	require.NotContains(t, string(r.Redefined(d, true).Encode()), d.CheckTCP)

	_, err := Decode("web", r.WithResult(7, errors.New(strings.Repeat("€", 100))).Encode())
	require.NoError(t, err, "a long output is cut at a character")
}

const severalExample = `{"name":"db","port":1,"check":"several",` +
	`"checks":{"up":{"name":"db","port":1,"check":"ttl","checked":"7","ttl_ms":1000}},"checked":"7"}`

func TestRecordSumsUpItsChecksForOlderReaders(t *testing.T) {
	d := Definition{Name: "db", Port: 1, Checks: map[string]Definition{"up": {CheckTTL: time.Second}}}.WithDefaults()
	r := Record{}.Redefined(d, false).MapChecks(func(_ string, c Record) Record { return c.WithResult(7, nil) })
	require.Equal(t, severalExample, string(r.Encode()))
	asOlderReader := func(r Record) Entry {
		r, err := Decode("db", r.Encode())
		require.NoError(t, err)
		r.Checks = nil
		return r.At(7)
	}
	require.False(t, asOlderReader(r).Failing)

	d.CheckTTL = time.Second
	r = r.Redefined(d, false)
	require.True(t, asOlderReader(r).Pending)
	r = r.MapChecks(func(name string, c Record) Record {
		return c.WithResult(7, map[string]error{"up": errors.New("sealed")}[name])
	})
	require.True(t, asOlderReader(r).Failing)
	require.Equal(t, "sealed", asOlderReader(r).Output)

	_, err := Decode("db", []byte(`{"name":"db","port":1,"checks":{"deep":`+severalExample+`}}`))
	require.ErrorContains(t, err, "must not have checks itself")
	d.Checks["up"] = Definition{CheckCommand: []string{"true"}}
	require.ErrorContains(t, d.Validate(), "HTTP, TCP or TTL")
}

func FuzzDecode(f *testing.F) {
	f.Add([]byte(severalExample))
	for _, seed := range []string{protocolExample, `null`, `{"name":"a","port":1,"check":"command","target":"sh"}`, `{"name":"a","port":-1}`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		if r, err := Decode("web", value); err == nil {
			require.Empty(t, r.Definition().CheckCommand)
			again, err := Decode("web", r.Encode())
			require.NoError(t, err)
			require.True(t, r.Equal(again))
		}
	})
}
