package main

import (
	"cmp"
	"os"
	"strconv"
)

// terminalSize returns the columns and lines of the terminal behind stream, or 80 by 24 if there is none. The variable COLUMNS
// overrides the width.
func terminalSize(stream any) (width, height int) {
	width, height = 80, 24
	if f, ok := fileOf(stream); ok {
		w, h := windowSize(f)
		width, height = cmp.Or(w, width), cmp.Or(h, height)
	}
	if columns, err := strconv.ParseUint(os.Getenv("COLUMNS"), 10, 16); err == nil && columns > 0 {
		width = int(columns)
	}
	return width, height
}
