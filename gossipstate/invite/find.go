package invite

// This file finds a link or an invite in pasted text.

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// maxPasted bounds the text that is searched. Guess: a message or a page of a manual.
const maxPasted = 256 << 10

var (
	// wrapping matches what may interrupt them: white space, invisible characters and quotes.
	wrapping = regexp.MustCompile(`[\s\v\x{85}\pZ\p{Cf}"']+`)

	// These apply after each wrapping has become one space.
	base64Run = regexp.MustCompile(`^[\w -]*`)
	wordStart = regexp.MustCompile(`^[[:alnum:]]`)
)

// kindOf names what begins with each prefix.
var kindOf = map[string]string{linkPrefix: "link", tokenPrefix: "invite"}

// find returns the only intact link or invite in text that begins with prefix, without that prefix.
func find(text, prefix string) (only string, err error) {
	if len(text) > maxPasted {
		return "", fmt.Errorf("the text is longer than %d KiB", maxPasted>>10)
	}
	text = wrapping.ReplaceAllString(text, " ")
	parts := regexp.MustCompile(strings.Join(strings.Split(prefix, ""), " ?")).Split(text, -1)
	for _, candidate := range parts[1:] {
		found, ok := cutAtChecksum(candidate)
		if !ok || !isWholeWords(candidate, found) {
			continue
		}
		if only != "" && only != found {
			return "", fmt.Errorf("the text holds two different %ss", kindOf[prefix])
		}
		only = found
	}
	switch {
	case only != "":
		return only, nil
	case len(parts) > 1:
		return "", errors.New("its checksum does not match")
	case strings.Contains(text, tokenPrefix):
		return "", errors.New("it is an invite")
	case strings.Contains(text, linkPrefix):
		return "", errors.New("it is a link")
	}
	return "", errors.New("it must begin with " + prefix)
}

// cutAtChecksum returns the longest start of text that encodes a body and its checksum. Only the checksum tells the
// last line of a wrapped text from the words that follow it.
func cutAtChecksum(text string) (encoded string, ok bool) {
	run := strings.ReplaceAll(base64Run.FindString(text), " ", "")
	if len(run)%4 == 1 {
		run = run[:len(run)-1] // it completes no byte
	}
	b, _ := base64.RawURLEncoding.DecodeString(run) // its characters and its length are valid
	hash, length := sha256.New(), 0
	for end := 1; end+checksumLen <= len(b); end++ {
		hash.Write(b[end-1 : end])
		if bytes.HasPrefix(hash.Sum(nil), b[end:end+checksumLen]) {
			length = end + checksumLen
		}
	}
	return run[:base64.RawURLEncoding.EncodedLen(length)], length > 0
}

// isWholeWords reports whether start, which is the start of text without its spaces, ends where a word of text does.
func isWholeWords(text, start string) bool {
	for range len(start) {
		text = strings.TrimPrefix(text, " ")[1:]
	}
	return !wordStart.MatchString(text)
}
