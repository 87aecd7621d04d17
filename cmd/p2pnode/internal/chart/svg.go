// This file draws a chart as SVG.

package chart

import (
	"fmt"
	"html"
	"strings"
)

// The size of the image and the edges of the plot area, in pixels.
const (
	svgWidth, svgHeight = 760, 440
	left, right         = 76, 728
	top, bottom         = 104, 380
)

// The colours are from the palette of Okabe and Ito, which colour-blind readers can tell apart.
var strokes = []struct{ color, dashes string }{{"#0072b2", "9 5"}, {"#e69f00", "3 4"}, {"#009e73", "12 4 3 4"}, {"#d55e00", "none"}}

// SVG returns the chart as an image that needs no other file.
func (c *Chart) SVG() string {
	var b strings.Builder
	put := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	label := func(x, y float64, anchor, attributes, text string) {
		put(`<text x="%.1f" y="%.1f" text-anchor="%s"%s>%s</text>`, x, y, anchor, attributes, html.EscapeString(text))
	}
	x, y := c.scales(10, 5)
	px := func(v float64) float64 { return left + x.position(v)*(right-left) }
	py := func(v float64) float64 { return bottom - y.position(v)*(bottom-top) }

	put(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img" font-family="sans-serif" font-size="13" fill="#333">`,
		svgWidth, svgHeight)
	put(`<title>%s</title>`, html.EscapeString(c.Title))
	put(`<rect width="%d" height="%d" fill="#fff"/>`, svgWidth, svgHeight)
	label(left, 30, "start", ` font-size="17" font-weight="bold"`, c.Title)
	label(left, 52, "start", ` fill="#666"`, c.Subtitle)
	for _, tick := range x.ticks {
		put(`<path d="M%.1f %dV%d" stroke="#e4e4e4"/>`, px(tick), top, bottom)
		label(px(tick), bottom+20, "middle", "", x.label(tick))
	}
	for _, tick := range y.ticks {
		put(`<path d="M%d %.1fH%d" stroke="#e4e4e4"/>`, left, py(tick), right)
		label(left-8, py(tick)+4, "end", "", y.label(tick))
	}
	put(`<path d="M%d %dV%dH%d" fill="none" stroke="#888"/>`, left, top, bottom, right)
	label((left+right)/2, bottom+44, "middle", "", x.Label)
	label(-(top+bottom)/2, 22, "middle", ` transform="rotate(-90)"`, y.Label)

	for i, s := range c.Series {
		stroke := strokes[i%len(strokes)]
		line := func(points string) {
			put(`<polyline points="%s" fill="none" stroke="%s" stroke-width="2.5" stroke-dasharray="%s" stroke-linejoin="round"/>`,
				points, stroke.color, stroke.dashes)
		}
		legend := left + 140*i
		line(fmt.Sprintf("%d,78 %d,78", legend, legend+37))
		label(float64(legend+44), 82, "start", "", s.Name)
		var points []string
		for _, p := range s.Points {
			points = append(points, fmt.Sprintf("%.1f,%.1f", px(p.X), py(p.Y)))
			if c.Marks {
				put(`<circle cx="%.1f" cy="%.1f" r="3.5" fill="%s"/>`, px(p.X), py(p.Y), stroke.color)
			}
		}
		line(strings.Join(points, " "))
	}
	put(`</svg>`)
	return b.String()
}
