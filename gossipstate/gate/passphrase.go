// This file reads a secret as its user has typed or saved it.

package gate

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	"github.com/p2pnode/p2pnode/bootstrap"
)

// A passphrase can be guessed offline from one proof, so it must be long, and is stretched. Both are guesses.
const (
	minPassphrase = 16 // characters
	stretching    = 100_000
)

// slips are the texts that reach a setting in place of a passphrase. Each is the same on unrelated machines, which could then join
// each other.
var slips = []struct {
	pattern *regexp.Regexp
	cause   string
}{
	{regexp.MustCompile(`^(/|\.\.?[/\\]|~/|[A-Za-z]:\\)`), "it looks like the path of a file"},
	{regexp.MustCompile(`^@`), "it looks like @FILE, which only the setting network.secret reads"},
	{regexp.MustCompile(`^\$\w+$|^%\w+%$|\$\{.*\}|\$\(.*\)|\{\{.*\}\}`), "it looks like a variable or a command that was not expanded"},
	{regexp.MustCompile(`^["'“‘].*["'”’]$`), "it still has its quotes"},
}

// ParseSecret reads a setting: the result of Encode, an address that ends with it, or a passphrase. Surrounding white space is
// ignored. It refuses a passphrase that looks like a path, an unexpanded variable or a quoted text.
func ParseSecret(text string) (Secret, error) {
	text = strings.TrimSpace(text)
	if !strings.Contains(text, bootstrap.SecretPrefix) && !isPlainAddress(text) {
		for _, slip := range slips {
			if slip.pattern.MatchString(text) {
				return Secret{}, fmt.Errorf("%w: %s; to read the passphrase from a file, which may hold any text, give it as @FILE",
					ErrBadSecret, slip.cause)
			}
		}
	}
	return ReadSecret(text)
}

// ReadSecret is ParseSecret for the content of a file, in which a passphrase may have any form. Of several addresses, the first counts.
func ReadSecret(text string) (Secret, error) {
	text = strings.TrimSpace(text)
	switch _, encoded := bootstrap.CutSecret(text); {
	case encoded != "":
		return decodeSecret(encoded)
	case strings.Contains(text, "p2plink1_"):
		return Secret{}, fmt.Errorf("%w: it is a link, which only reads; to join, take an address from 'p2pnode id --addrs'", ErrBadSecret)
	case strings.Contains(text, "p2pinv1_"):
		return Secret{}, fmt.Errorf("%w: it is an invite; give that as network.invite", ErrBadSecret)
	case isPlainAddress(text):
		return Secret{}, fmt.Errorf("%w: it is an address without a secret; take one from 'p2pnode id --addrs'", ErrBadSecret)
	case len([]rune(text)) < minPassphrase:
		return Secret{}, fmt.Errorf("%w: it must have at least %d characters; 'openssl rand -hex 16' makes one", ErrBadSecret, minPassphrase)
	}
	key, err := pbkdf2.Key(sha256.New, text, []byte("p2pnode/passphrase/1"), stretching, secretLen)
	if err != nil {
		return Secret{}, err
	}
	return Secret(key), nil
}

// isPlainAddress reports whether text begins with the multiaddr of a peer.
func isPlainAddress(text string) bool {
	first, _, _ := strings.Cut(text, "\n")
	_, err := bootstrap.Parse(first)
	return err == nil
}
