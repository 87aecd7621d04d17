package chart

import (
	"encoding/xml"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestTicks(t *testing.T) {
	for _, c := range []struct {
		log    bool
		values []float64
		want   string
	}{
		{false, []float64{100}, "0 20 40 60 80 100"},
		{false, []float64{0.1 + 0.2}, "0 0.1 0.2 0.3"},
		{false, []float64{3.7}, "0 1 2 3 4"},
		{true, []float64{10, 1000}, "10 100 1000"},
		{true, []float64{30, 2000}, "10 100 1000 10000"},
	} {
		s := newScale(Axis{Log: c.log}, c.values, 5)
		var labels []string
		for _, tick := range s.ticks {
			labels = append(labels, s.label(tick))
		}
		require.Equal(t, c.want, strings.Join(labels, " "))
	}
}

func TestTextFitsItsArea(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		value := rapid.Float64Range(0.001, 4e7)
		c := Chart{Title: strings.Repeat("title ", 20), X: Axis{Label: "seconds", Log: rapid.Bool().Draw(t, "log")}, Y: Axis{Unit: "%"}}
		for range rapid.IntRange(0, 4).Draw(t, "series") {
			s := Series{Name: "push-pull"}
			for range rapid.IntRange(0, 4).Draw(t, "points") {
				s.Points = append(s.Points, Point{value.Draw(t, "x"), value.Draw(t, "y")})
			}
			c.Series = append(c.Series, s)
		}
		width, height := rapid.IntRange(minWidth, 200).Draw(t, "width"), rapid.IntRange(minHeight, 40).Draw(t, "height")
		lines := strings.Split(strings.TrimSuffix(c.Text(width, height, false), "\n"), "\n")
		require.LessOrEqual(t, len(lines), height)
		for _, line := range lines {
			require.LessOrEqual(t, len(line), width, line)
		}
	})
}

func TestText(t *testing.T) {
	c := Chart{Title: "Title", X: Axis{Label: "x"}, Series: []Series{{"up", []Point{{0, 0}, {1, 5}}}, {"flat", []Point{{1, 1}, {2, 1}}}}}
	require.Equal(t, `Title
5 |             **
4 |          ***
3 |       ***
2 |     **
1 |  ***         oooooooooooooo
0 |**
   +-------------+------------+
   0             1            2
                              x
  * up  o flat
`, c.Text(31, 11, false))
	require.Empty(t, c.Text(minWidth-1, 20, false))
}

func TestSVGKeepsTextAsText(t *testing.T) {
	c := Chart{Title: "a < b & c", Series: []Series{{"<b>", []Point{{0, 0}, {1, 1}}}}}
	var doc struct {
		Title string   `xml:"title"`
		Text  []string `xml:"text"`
	}
	require.NoError(t, xml.Unmarshal([]byte(c.SVG()), &doc))
	require.Equal(t, c.Title, doc.Title)
	require.Contains(t, doc.Text, "<b>")
}
