package locate

import "io/fs"

// FileOwner reports false: Windows uses access control lists, and a file's mode bits do not show who can read it.
func FileOwner(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }
