package locate

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
)

// ParseToken returns the token in the text of the file that P2PNODE_TOKEN_FILE names. Its errors never quote the text.
func ParseToken(path, text string) (string, error) {
	token := strings.TrimSpace(text)
	lines := slices.DeleteFunc(strings.Split(token, "\n"), func(line string) bool { return strings.TrimSpace(line) == "" })
	var problem string
	switch {
	case len(lines) > 1:
		problem = fmt.Sprintf("has %d lines of text", len(lines))
	case strings.ContainsFunc(token, func(r rune) bool { return r <= unicode.MaxASCII && r != '\t' && unicode.IsControl(r) }):
		problem = "contains a control character"
	default:
		return token, nil
	}
	return "", newError(codeBadUsage, nil, EnvTokenFile+": "+path+" "+problem,
		"the file must hold only the token, as text on one line; the node's api.token_file is a different file")
}
