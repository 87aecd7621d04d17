package kvfile

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func parse(text string) (map[string]string, error) {
	file, err := Parse([]byte(text), Options{MaxKeys: 4})
	values := map[string]string{}
	for _, e := range file.Entries {
		values[e.Key] = string(e.Value)
	}
	return values, err
}

func TestParse(t *testing.T) {
	for text, want := range map[string]map[string]string{
		"# note\n\n  export\tA = b c  # note\nexport =1": {"A": "b c", "export": "1"},
		"A=$HOME\nB=\"${A}\"\nC='$(id)'":                 {"A": "$HOME", "B": "${A}", "C": "$(id)"},
		"A=#fff\nB= # note\nC=a=b\nD=it's":               {"A": "#fff", "B": "", "C": "a=b", "D": "it's"},
		"A='1\n# 2' # note\n\ufeffB=C:\\new":             {"A": "1\n# 2", "B": `C:\new`},
		`A="\"\n\d\\"`:                                   {"A": "\"\n\\d\\"},
		`A='it'\''s'`:                                    {"A": "it's"},
		"A=1\nA=2":                                       {"A": "2"},
		`{"a": {"b": 1.10, "c": [1, "x"]}, "d": {}}`:     {"a/b": "1.10", "a/c": `[1,"x"]`},
		`{"n": 18446744073709551617, "t": true}`:         {"n": "18446744073709551617", "t": "true"},
		"// note\n{\"u\": \"//#\\\",}\", /* \" */ }":     {"u": `//#",}`},
		`[{"key": "a/", "flags": 0, "value": ""}]`:       {},
		`[{"Key": "a", "Flags": 0, "Value": "/w=="}]`:    {"a": "\xff"},
	} {
		got, err := parse(text)
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
}

func TestParseNamesTheBadLine(t *testing.T) {
	for text, want := range map[string]string{
		"A='1\n2'\nsecret":                              "line 3: expected NAME=VALUE",
		"[section]\nA=1":                                "line 1: expected NAME=VALUE",
		"# app\ndb:\n  port: 5432\n":                    "looks like YAML",
		"---\ncolor: teal":                              "looks like YAML",
		"A=1\nurl: secret=1":                            "line 2: expected a name",
		"A=1\nB=\"secret\nC=1":                          "line 2: the quote",
		"B=\"secret\nC=\"1\"":                           "line 1: a quote is not closed",
		"A=1\nB=caf\xe9":                                "line 2: not valid text",
		"\nA=" + strings.Repeat("secret", 11000):        "line 2: the value",
		"{\n\"a\": 1\n\"b\": 2}":                        "line 3: not valid JSON",
		"{}\n{}":                                        "line 2: not valid JSON",
		"{\"a/b\": 1,\n\"a\": {\"b\": 2}}":              `line 2: "a/b" already has another value on line 1`,
		`{"": 1}`:                                       "line 1: the key is empty",
		`[{"key": "a", "value": "blue"}]`:               "line 1: expected {",
		`[{"key": "a", "flags": 0, "value": "secret"}]`: "is not base64",
		`{"schema":"p2pnode.state/v1"}`:                 "state export --format json",
		"A=\nB=\nC=\nD=\nE=":                            "too many keys",
	} {
		_, err := parse(text)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestMarshalIsTheInverseOfParse(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.StringOf(rapid.RuneFrom([]rune("an é\t\r\n'\"\\$`#=/*,}\ufeff")))
		want := rapid.MapOfN(rapid.SampledFrom([]string{"a", "a/b", "export", "é.1"}), value, 0, 3).Draw(t, "values")
		var entries []Entry
		for key, value := range want {
			entries = append(entries, Entry{Key: key, Value: []byte(value)})
		}
		for _, format := range []string{JSON, Env, Consul} {
			text, err := Marshal(entries, format)
			require.NoError(t, err)
			require.NotContains(t, string(text), "\r", "readers convert line ends")
			got, err := parse(string(text))
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
	})
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"export A='b' # c", `{"a": {"b": [1,]}} /* c */`, `[{"key": "a", "flags": 1, "value": null}]`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := parse(text); err != nil {
			require.Regexp(t, `^line \d+: |^too many keys$`, err.Error())
		}
	})
}

func TestConsulExportGetsItsPrefixOnce(t *testing.T) {
	keysOf := func(o Options, entries ...Entry) string {
		text, err := Marshal(entries, Consul)
		require.NoError(t, err)
		o.Prefix, o.MaxKeys = "shop/", 2
		file, err := Parse(text, o)
		if err != nil {
			return err.Error()
		}
		var keys []string
		for _, e := range file.Entries {
			keys = append(keys, e.Key)
		}
		return strings.Join(keys, " ")
	}
	inside, outside := Entry{Key: "shop/a"}, Entry{Key: "shopping"}
	require.Equal(t, "shop/a", keysOf(Options{}, inside))
	require.Equal(t, "shop/shopping", keysOf(Options{}, outside))
	require.Contains(t, keysOf(Options{}, inside, outside), `line 7: "shopping" is outside "shop/"`)
	require.Equal(t, "shop/shop/a shop/shopping", keysOf(Options{Relative: true}, inside, outside))
	require.Equal(t, "shop/shop/a", keysOf(Options{}, Entry{Key: "shop/a", Relative: true}))
}
