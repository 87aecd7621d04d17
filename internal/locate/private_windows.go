package locate

import (
	"io/fs"
)

// private reports true: on Windows, mode bits do not show who can access a file.
func private(fs.FileInfo) bool { return true }
