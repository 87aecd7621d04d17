package kvfile

import (
	"errors"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEnvDialects(t *testing.T) {
	type values = map[string]string
	for _, c := range []struct {
		text    string
		want    values
		warning string
	}{
		{"A=-Xmx1g \\\n-Dmode=live\nB=1", values{"A": "-Xmx1g -Dmode=live", "B": "1"}, ""},
		{"A=one,\\\ntwo,\\\nthree # note \\\nB=1", values{"A": "one,two,three", "B": "1"}, ""},
		{"A=\"--fast \\\n--quiet\"\nB='1\\\n2'", values{"A": "--fast --quiet", "B": "1\\\n2"}, ""},
		{"A=\\\n  \"a\"\\\n\"b\"", values{"A": "ab"}, ""},
		{"A=`it's \"item\" #4` # note", values{"A": `it's "item" #4`}, ""},
		{`A='it\'s \'new\''`, values{"A": "it's 'new'"}, ""},
		{"A='C:\\temp\\'\nB='#1'", values{"A": `C:\temp\`, "B": "#1"}, ""},
		{`export A=1 B="2 C=3" D= E='4' # F=5`, values{"A": "1", "B": "2 C=3", "D": "", "E": "4"}, ""},
		{"export \\\n A=1 \\\nB='2' \\\n  C=3 # D=4\nE=5", values{"A": "1", "B": "2", "C": "3", "E": "5"}, ""},
		{"export A=-Xmx1g -Dmode=live", values{"A": "-Xmx1g -Dmode=live"}, ""},
		{`A="\$B C:\\new 5$"` + "\nB='${A}'\nC=C:\\new", values{"A": `$B C:\new 5$`, "B": "${A}", "C": `C:\new`}, ""},
		{`A="-----BEGIN KEY-----\nabc"`, values{"A": "-----BEGIN KEY-----\nabc"}, ""},

		{"B='1\n2'\nA=\"pg://${secret}\"", values{"A": "pg://${secret}", "B": "1\n2"}, "line 3: A: " + doubtExpansion},
		{"A=$secret", values{"A": "$secret"}, doubtExpansion},
		{"A=`pwd`/bin", values{"A": "`pwd`/bin"}, doubtExpansion},
		{"A=`date`", values{"A": "date"}, doubtBackticks},
		{`A="D:\temp"`, values{"A": "D:\temp"}, doubtEscapes},
		{`A="CORP\nick"`, values{"A": "CORP\nick"}, doubtEscapes},
		{`A="\\server\share"`, values{"A": `\server\share`}, doubtEscapes},
		{`A=it\'s`, values{"A": `it\'s`}, doubtBackslash},
		{`A="it\'s"`, values{"A": `it\'s`}, doubtBackslash},
		{`A='dogs\' #1'`, values{"A": `dogs\`}, doubtClosingQuote},
		{"A=C:\\temp\\\nB=1", values{"A": `C:\temp\`, "B": "1"}, doubtLastBackslash},
		{"A=1 B=2", values{"A": "1 B=2"}, doubtAssignments},
		{"A=1 \\\nB=2", values{"A": "1 B=2"}, doubtAssignments},
	} {
		file, err := Parse([]byte(c.text), Options{MaxKeys: 4})
		require.NoError(t, err, c.text)
		got, _ := parse(c.text)
		require.Equal(t, c.want, got, c.text)
		if c.warning == "" {
			require.Empty(t, file.Warnings, c.text)
			continue
		}
		require.Len(t, file.Warnings, 1, c.text)
		require.ErrorContains(t, file.Warnings[0], c.warning, c.text)
		require.NotContains(t, file.Warnings[0].Error(), "secret")
	}
}

func TestOmittedWarningsAreAnnounced(t *testing.T) {
	file, err := Parse([]byte(strings.Repeat("A=$B\n", 20)), Options{MaxKeys: 1})
	require.NoError(t, err)
	require.Len(t, file.Warnings, maxWarnings+1)
	require.ErrorContains(t, errors.Join(file.Warnings...), "line 11: further warnings")
}
