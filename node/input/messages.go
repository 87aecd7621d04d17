package input

// This file words the errors about an input.

import (
	"encoding/json/jsontext"
	"errors"
	"strings"
	"unicode/utf8"
)

// Clip shortens text that a message repeats to limit bytes, at a rune boundary, and marks the cut.
func Clip(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	const mark = "…"
	cut := limit - len(mark)
	for cut > 0 && !utf8.RuneStart(text[cut]) {
		cut--
	}
	return text[:cut] + mark
}

// JSONMistake returns the text of an error of package json or jsontext, with the number of the limit that they leave out.
func JSONMistake(err error) string {
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok && syntax.Err != nil {
		err = syntax.Err // without the package's name and the path
	}
	if strings.HasSuffix(err.Error(), "exceeded max depth") { // neither package exports this error
		return "values are nested more than 10000 levels deep"
	}
	return err.Error()
}
