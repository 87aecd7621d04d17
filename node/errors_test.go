package node

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node/internal/feature"
)

func TestExplanationsAreSortedAndUnique(t *testing.T) {
	t.Parallel()
	all := Explanations()
	require.True(t, slices.IsSortedFunc(all, func(a, b Explanation) int { return strings.Compare(a.Code, b.Code) }))
	for i, e := range all {
		if i > 0 {
			require.NotEqual(t, all[i-1].Code, e.Code)
		}
		require.NotEmpty(t, e.Text, e.Code)
		require.NotContains(t, e.Text, "\n", e.Code)
		require.False(t, strings.HasSuffix(e.Text, "."), "%s: no full stop", e.Code)
		require.LessOrEqual(t, e.Exit, ExitResource, e.Code)
	}
}

// Every Code constant of the package must have an explanation, or NewError would panic for it.
func TestEveryCodeIsExplained(t *testing.T) {
	t.Parallel()
	file, err := parser.ParseFile(token.NewFileSet(), "errors.go", nil, 0)
	require.NoError(t, err)
	codes := 0
	ast.Inspect(file, func(n ast.Node) bool {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || len(spec.Values) != 1 || !strings.HasPrefix(strings.ToLower(spec.Names[0].Name), "code") {
			return true
		}
		lit, ok := spec.Values[0].(*ast.BasicLit)
		if !ok || lit.Kind != token.STRING {
			return true
		}
		code, err := strconv.Unquote(lit.Value)
		require.NoError(t, err)
		got, known := Explain(code)
		require.True(t, known, "%s = %q", spec.Names[0].Name, code)
		require.Equal(t, code, got.Code)
		codes++
		return true
	})
	require.Equal(t, len(explanations), codes)
}

func TestUnknownErrorCodeHasNoExplanation(t *testing.T) {
	t.Parallel()
	_, ok := Explain("no-such-slug")
	require.False(t, ok)
	require.Panics(t, func() { _ = NewError("no-such-slug", nil, "x", "") })
}

func TestErrorKeepsItsCause(t *testing.T) {
	t.Parallel()
	err := fmt.Errorf("start: %w", NewError(CodeKeyUnreadable, fs.ErrPermission, "identity.key belongs to uid 0", "run as uid 0"))
	require.ErrorIs(t, err, fs.ErrPermission)
	var e *Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, "identity.key belongs to uid 0", e.Error())
	require.Equal(t, fs.ErrPermission.Error(), (&Error{Err: fs.ErrPermission}).Error())
}

func TestExitCode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		err  error
		want int
	}{
		{nil, 0},
		{errors.New("boom"), 1},
		{NewError(codeBadMultiaddr, nil, "x", ""), 2},
		{NewError(CodeAPINotRunning, nil, "x", ""), 3},
		{fmt.Errorf("get: %w", NewError(CodeNotFound, nil, "x", "")), 4},
		{NewError(CodeNotConverged, nil, "x", ""), 5},
		{NewError(CodeReservedKey, nil, "x", ""), 6},
		{fmt.Errorf("wait: %w", context.DeadlineExceeded), 7},
		{NewError(CodePortInUse, nil, "x", ""), 8},
		{NewError(codeKeyPermissions, nil, "x", ""), 9},
	} {
		require.Equal(t, c.want, ExitCode(c.err), "%v", c.err)
	}
}

// Features write error codes as text, and NewError panics on an unknown one.
func TestCodesOfFeaturesAreExplained(t *testing.T) {
	t.Parallel()
	use := regexp.MustCompile(`(?:feature\.(?:NewError|Warn|Fail)\(|\b(?:warn|cause)\(|\bCode: +|\.(?:Code|Cause) == |p2pnode errors )"?([a-z0-9-]+)"`)
	files, err := filepath.Glob(filepath.Join("internal", "*", "*.go"))
	require.NoError(t, err)
	found := 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, match := range use.FindAllStringSubmatch(string(text), -1) {
			_, known := Explain(match[1])
			require.True(t, known, "%s: %s", file, match[0])
			found++
		}
	}
	require.Greater(t, found, 50, "the pattern no longer matches the source")
}

func TestErrorOfAFeatureBecomesAnError(t *testing.T) {
	t.Parallel()
	internal := feature.NewError(codeTopicInUse, fs.ErrExist, "detail", "hint")
	internal.Lines = []string{"line"}
	want := &Error{Code: codeTopicInUse, Detail: "detail", Lines: []string{"line"}, Hint: "hint", Exit: ExitConflict, Err: fs.ErrExist}
	require.Equal(t, want, public(internal))
	require.Equal(t, errors.Join(context.Canceled, want), public(errors.Join(context.Canceled, internal)))
	require.Equal(t, context.Canceled, public(context.Canceled))
	require.NoError(t, public(nil))
}
