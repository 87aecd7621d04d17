package main

// This file lays out text tables.

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
)

// rows is a table: a line of headings, and columns two spaces apart. A column of numbers is aligned to the right. Each cell must be a
// single line. The layout is done here because go-pretty's table takes seconds for 100,000 rows.
type rows struct {
	app     *app
	lines   [][]string
	columns []column
	remarks map[int]string // the text that follows a line, by the line's index
}

type column struct {
	width   int
	hasText bool // some cell below the heading is not a number
}

func (a *app) table(headings ...string) *rows {
	r := &rows{app: a}
	r.add(headings)
	return r
}

func (r *rows) row(cells ...any) {
	line := make([]string, len(cells))
	for i, c := range cells {
		if s, ok := c.(string); ok {
			line[i] = s
		} else {
			line[i] = fmt.Sprint(c)
		}
	}
	r.add(line)
	for i, c := range cells {
		if v := reflect.ValueOf(c); !v.CanInt() && !v.CanUint() && !v.CanFloat() {
			r.columns[i].hasText = true
		}
	}
}

// remark adds a line that is not divided into columns.
func (r *rows) remark(text string) {
	if r.remarks == nil {
		r.remarks = map[int]string{}
	}
	r.remarks[len(r.lines)-1] += text + "\n"
}

func (r *rows) add(line []string) {
	r.lines = append(r.lines, line)
	for i, s := range line {
		if i == len(r.columns) {
			r.columns = append(r.columns, column{})
		}
		r.columns[i].width = max(r.columns[i].width, displayWidth(s))
	}
}

func (r *rows) write() error {
	lineBytes := 0 // if all is ASCII
	for _, c := range r.columns {
		lineBytes += c.width + len("  ")
	}
	out := make([]byte, 0, len(r.lines)*lineBytes)
	for n, line := range r.lines {
		for i, s := range line {
			padding := strings.Repeat(" ", r.columns[i].width-displayWidth(s))
			if !r.columns[i].hasText {
				s, padding = padding, s
			}
			out = append(append(append(out, s...), padding...), "  "...)
		}
		out = append(bytes.TrimRight(out, " "), '\n')
		out = append(out, r.remarks[n]...)
	}
	_, err := r.app.out.Write(out)
	return err
}

// displayWidth returns the number of terminal columns that s takes.
func displayWidth(s string) int {
	n := display.PrintableASCII(s)
	if n == len(s) {
		return n
	}
	return n + text.StringWidthWithoutEscSequences(s[n:])
}
