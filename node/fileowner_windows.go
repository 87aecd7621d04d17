package node

import "io/fs"

// fileOwner reports false: Windows uses access control lists, and a file's mode bits do not show who can read it.
func fileOwner(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }
