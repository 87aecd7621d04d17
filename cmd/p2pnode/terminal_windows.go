package main

import (
	"os"

	"golang.org/x/sys/windows"
)

// windowSize returns the columns and lines of the console f, or zeros if f is not a console.
func windowSize(f *os.File) (width, height int) {
	var info windows.ConsoleScreenBufferInfo
	if windows.GetConsoleScreenBufferInfo(windows.Handle(f.Fd()), &info) != nil {
		return 0, 0
	}
	return int(info.Window.Right-info.Window.Left) + 1, int(info.Window.Bottom-info.Window.Top) + 1
}
