package bitcoin

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"unicode"

	"github.com/p2pnode/p2pnode/node/input"
)

const maxCookieFile = 64 << 10

// cookie is a file that holds user:password.
type cookie struct {
	path string
	text atomic.Pointer[string] // the last valid content
}

// read loads the file. Its errors quote neither the content nor a path that may be a password given by mistake.
func (c *cookie) read() error {
	const hint = "name Bitcoin Core's .cookie, or a file with one line: user:password"
	if _, err := os.Stat(c.path); errors.Is(err, fs.ErrNotExist) {
		return usage("--rpc-cookie: there is no such file", hint)
	}
	data, err := input.ReadFile(c.path, maxCookieFile)
	if err != nil {
		return usage("--rpc-cookie: "+err.Error(), hint)
	}
	text := strings.TrimSpace(string(data))
	if !strings.Contains(text, ":") || strings.ContainsFunc(text, unicode.IsControl) {
		return usage("--rpc-cookie: the file does not hold user:password on a single line", hint)
	}
	c.text.Store(&text)
	return nil
}

// current reads the file again, unless it is a pipe, because Bitcoin Core writes a new password at every start.
func (c *cookie) current() (user, password string) {
	if info, err := os.Stat(c.path); err == nil && info.Mode().IsRegular() {
		_ = c.read() // while the file is being replaced, the last content serves
	}
	user, password, _ = strings.Cut(*c.text.Load(), ":")
	return user, password
}
