// Package docs_test checks the hand-written parts of the manual.
package docs_test

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const readme = "../README.md"

var (
	codeBlock   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan    = regexp.MustCompile("`[^`\n]*`")
	link        = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading     = regexp.MustCompile(`(?m)^#+ +(.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN _-]`)
)

func TestRelativeLinksResolve(t *testing.T) {
	for _, page := range append(pages(t), readme, "../.github/CONTRIBUTING.md") {
		for _, target := range links(read(t, page)) {
			file, anchor, _ := strings.Cut(target, "#")
			path := page
			if file != "" {
				path = filepath.Join(filepath.Dir(page), file)
			}
			if _, err := os.Stat(path); assert.NoError(t, err, "%s links to %s", page, target) && anchor != "" {
				assert.True(t, anchors(read(t, path))[anchor], "%s links to %s, but there is no such heading", page, target)
			}
		}
	}
}

func TestIndexListsEveryPage(t *testing.T) {
	listed := append(links(read(t, "README.md")), "README.md")
	for _, page := range pages(t) {
		assert.Contains(t, listed, filepath.ToSlash(page))
	}
}

// pages returns the paths of all pages but the repository's README, relative to this directory.
func pages(t *testing.T) []string {
	t.Helper()
	paths := []string{"../gossipstate/PROTOCOL.md", subscriberProtocol}
	require.NoError(t, filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".md" {
			paths = append(paths, path)
		}
		return err
	}))
	return paths
}

// links returns the targets of the relative links in markdown, outside code.
func links(markdown string) []string {
	prose := codeSpan.ReplaceAllString(codeBlock.ReplaceAllString(markdown, ""), "")
	var targets []string
	for _, m := range link.FindAllStringSubmatch(prose, -1) {
		if !strings.Contains(m[1], "://") {
			targets = append(targets, m[1])
		}
	}
	return targets
}

// anchors returns the anchors that GitHub gives the headings in markdown. It numbers repeated headings from 1.
func anchors(markdown string) map[string]bool {
	set := map[string]bool{}
	for _, m := range heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(markdown, ""), -1) {
		base := strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-")
		anchor := base
		for n := 1; set[anchor]; n++ {
			anchor = fmt.Sprintf("%s-%d", base, n)
		}
		set[anchor] = true
	}
	return set
}

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(b)
}
