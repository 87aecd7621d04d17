package nonce

// This file holds the input of an exec job that runs its program for each item of a list. Item i is nonce i and cell i.

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/nonce/internal/format"
)

// Limits of lists. All are guesses.
const (
	MaxItems      = 100_000
	MaxItem       = 16 << 10 // bytes of one item
	MaxList       = 8 << 20  // bytes of all items, each with a newline
	MaxItemOutput = 45 << 10 // bytes that the program may print for one item; a value holds that much in base64

)

// SplitList returns the lines of text as items. The last line needs no newline, and an empty line is an item.
func SplitList(text string) []string {
	if text == "" {
		return nil
	}
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n")
}

// CheckList returns an error unless items are valid as Job.Items. It calls the first item line 1.
func CheckList(items []string) error {
	switch {
	case len(items) == 0:
		return errors.New("the list is empty: give one item on each line")
	case len(items) > MaxItems:
		return fmt.Errorf("the list has %d items, at most %d: split it into several jobs", len(items), MaxItems)
	}
	total := 0
	for i, item := range items {
		switch total += len(item) + 1; {
		case len(item) > MaxItem:
			return fmt.Errorf("line %d has %d bytes, at most %d: store the data elsewhere and list its location", i+1, len(item), MaxItem)
		case strings.ContainsAny(item, "\x00\n"):
			return fmt.Errorf("line %d contains a zero byte or a newline: give one item of text on each line", i+1)
		case !utf8.ValidString(item):
			return fmt.Errorf("line %d is not UTF-8: save the list as UTF-8, or encode binary items in base64", i+1)
		}
	}
	if total > MaxList {
		return fmt.Errorf("the list has %d bytes, at most %d: split it into several jobs", total, MaxList)
	}
	return nil
}

// completeList derives the range and the cells of j from its items, and binds the items to its payload.
func completeList(j *Job) error {
	p, err := parseProgram(j.Payload)
	if err != nil {
		return err
	}
	if j.Items == nil && !p.HasList() {
		return nil
	}
	if err := CheckList(j.Items); err != nil {
		return err
	}
	all := Range{End: uint64(len(j.Items))}
	if j.Range != (Range{}) && j.Range != all || j.Cell > 1 {
		return errors.New("a job with a list has no range and no cell size: the program runs once for each item")
	}
	p.List = sha256.Sum256(format.JoinList(j.Items))
	j.Payload, j.Range, j.Cell, j.Stop = p.Payload(), all, 1, All
	return nil
}
