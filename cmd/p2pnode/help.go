package main

// This file arranges help texts, and wraps them to the width of the terminal.

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
)

const (
	minHelpColumn = 24 // a description with less room than this goes below its term
	helpIndent    = 8  // of such a description
)

// helpRow matches a line of a two-column list, such as a flag or a subcommand: the indented term with its padding, and the description.
// A setting with a comment is no such line.
var helpRow = regexp.MustCompile(`^( +\S+(?: \S+)*  +)([^\s#].*)$`)

// printHelp replaces cobra's help function. Usage lines and examples are not wrapped, so that they can be pasted.
func (a *app) printHelp(c *cobra.Command, _ []string) {
	width, _ := terminalSize(a.out)
	c.Flags().VisitAll(acceptFlagForms) // cobra has just added --help, which pflag would show as --help[=true|false]
	usage := c.UsageString()
	before, after, found := strings.Cut(usage, "\nExamples:\n"+c.Example)
	usage = wrapLines(before, width)
	if found {
		usage += "\nExamples:\n" + c.Example + wrapLines(after, width)
	}
	description := joinLines(strings.TrimSpace(firstOf(c.Long, c.Short)))
	fmt.Fprintf(c.OutOrStdout(), "%s\n\n%s", wrapLines(description, width), usage)
}

// joinLines undoes the line breaks within the paragraphs and the descriptions of text.
func joinLines(text string) string {
	var lines []string
	for line := range strings.SplitSeq(text, "\n") {
		if last := len(lines) - 1; last >= 0 && continues(lines[last], line) {
			lines[last] += " " + strings.TrimSpace(line)
		} else {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n")
}

// continues reports whether line continues the paragraph or the description in previous.
func continues(previous, line string) bool {
	if previous == "" || line == "" {
		return false
	}
	if row := helpRow.FindStringSubmatch(previous); row != nil {
		return indentOf(line) == len(row[1])
	}
	return indentOf(previous) == 0 && indentOf(line) == 0
}

func indentOf(line string) int { return len(line) - len(strings.TrimLeft(line, " ")) }

// wrapLines wraps each paragraph and each row of a list in text. Other indented lines are commands or settings, and stay whole.
func wrapLines(text string, width int) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		row := helpRow.FindStringSubmatch(line)
		switch {
		case utf8.RuneCountInString(line) <= width:
		case indentOf(line) == 0:
			lines[i] = fill(line, 0, width)
		case row == nil:
		case len(row[1])+minHelpColumn <= width:
			lines[i] = row[1] + fill(row[2], len(row[1]), width)
		default:
			term := strings.TrimRight(row[1], " ")
			lines[i] = term + "\n" + strings.Repeat(" ", helpIndent) + fill(row[2], helpIndent, width)
		}
	}
	return strings.Join(lines, "\n")
}

// fill breaks text, which begins at the column indent, between words. It indents the further lines to that column.
func fill(text string, indent, width int) string {
	var b strings.Builder
	column := indent
	for i, word := range strings.Fields(text) {
		length := utf8.RuneCountInString(word)
		switch {
		case i == 0:
		case column+1+length <= width:
			b.WriteByte(' ')
			column++
		default:
			b.WriteString("\n" + strings.Repeat(" ", indent))
			column = indent
		}
		b.WriteString(word)
		column += length
	}
	return b.String()
}

// verbatim indents a block of settings within a help text, so that its lines are neither joined nor wrapped.
func verbatim(block string) string {
	var b strings.Builder
	for line := range strings.Lines(block) {
		b.WriteString("  " + line)
	}
	return b.String()
}

// listFlagsFirst moves the named flags of c to the top of its help. The others follow in alphabetical order.
func listFlagsFirst(c *cobra.Command, names ...string) {
	all := c.Flags()
	c.ResetFlags()
	c.Flags().SortFlags = false
	for _, name := range names {
		c.Flags().AddFlag(all.Lookup(name))
	}
	c.Flags().AddFlagSet(all)
}
