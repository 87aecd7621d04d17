package input

import (
	"errors"
	"fmt"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/invite"
)

// maxLinkFile limits the file of a link, in bytes. It is as much as invite.ParseLink searches.
const maxLinkFile = 256 << 10

// Link parses a link, or the file that @FILE names.
func Link(value string) (invite.Link, error) {
	file, isFile := strings.CutPrefix(value, "@")
	if !isFile {
		return invite.ParseLink(value)
	}
	text, err := ReadFile(file, maxLinkFile)
	if err == nil {
		return invite.ParseLink(string(text))
	}
	if _, notAnInvite := invite.Parse(file); notAnInvite == nil { // the error about the file would quote the secret
		return invite.ParseLink(file)
	}
	if _, notALink := invite.ParseLink(file); notALink == nil {
		return invite.Link{}, errors.New("@ must be followed by a file name, not by the link: remove the @")
	}
	return invite.Link{}, fmt.Errorf("cannot be read: %w; write the output of 'p2pnode link' to that file", err)
}
