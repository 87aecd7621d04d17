package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/p2pnode/p2pnode/node"
)

// This file generates docs/reference/metrics.md. It reads the metric declarations from the source of package node and its subpackages,
// because a running node exports many metrics only after their first event.

var metricName = regexp.MustCompile(`^(p2pnode|gossipsub)_[a-z0-9_]+$`)

// metricDoc describes one metric.
type metricDoc struct {
	kind, help string
	labels     map[string][]string // the values of each label, if the declaration lists them
}

func metricsPage(t *testing.T, p *page) {
	p.block("# Metrics")
	p.block("A node serves these metrics in the Prometheus text format at `/metrics`, on its [API](../api.md) and, without a token, at the address\n" +
		"of `metrics.listen`. Many series appear only after their first event, so treat a missing counter as zero. The gauges of members and\n" +
		"topics appear once the node is running. Label values are listed where the declaration of the metric fixes them.")
	p.block("`/metrics` also includes what the Go runtime and the libraries register, such as `go_*`, `process_*` and `libp2p_*`. Those are not listed here.")
	rows := [][]string{{"Metric", "Type", "Labels", "Meaning"}}
	all := declaredMetrics(t)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		m := all[name]
		var labels []string
		for _, label := range slices.Sorted(maps.Keys(m.labels)) {
			text := backticks(label)
			if values := m.labels[label]; len(values) > 0 {
				text += " (" + strings.Join(values, ", ") + ")"
			}
			labels = append(labels, text)
		}
		rows = append(rows, []string{backticks(name), m.kind, strings.Join(labels, ", "), m.help})
	}
	p.table(rows)
}

// TestReferenceMetricsMatchANode compares what the generator reads from the source with what a node exports.
func TestReferenceMetricsMatchANode(t *testing.T) {
	cfg := node.DefaultConfig(node.ProfileLocal)
	cfg.DataDir = t.TempDir()
	n, err := node.New(cfg, node.Options{Logger: slog.New(slog.DiscardHandler), Version: "test"})
	require.NoError(t, err)
	defer n.Close()
	declared, exported := declaredMetrics(t), n.Metrics()
	require.NotEmpty(t, exported)
	for _, m := range exported {
		require.Contains(t, declared, m.Name)
		doc := declared[m.Name]
		require.Equal(t, m.Help, doc.help, m.Name)
		require.Equal(t, m.Kind == node.Counter, doc.kind == "counter", m.Name)
		require.Equal(t, slices.Sorted(maps.Keys(m.Labels)), slices.Sorted(maps.Keys(doc.labels)), m.Name)
	}
}

// declaredMetrics finds every string literal that is a metric name, and reads the declaration around it. It fails on a declaration
// that it does not understand, so no metric is left out silently.
func declaredMetrics(t *testing.T) map[string]metricDoc {
	all := map[string]metricDoc{}
	for _, file := range sourcesBelow(t, "node") {
		ast.PreorderStack(file, nil, func(n ast.Node, stack []ast.Node) bool {
			name := literal(n)
			if !metricName.MatchString(name) {
				return true
			}
			var m metricDoc
			switch parent := stack[len(stack)-1].(type) {
			case *ast.CallExpr:
				m = metricOfCall(parent)
			case *ast.KeyValueExpr:
				m = metricOfStruct(stack[len(stack)-2], stack[len(stack)-3])
			case *ast.CompositeLit:
				m = metricOfRow(parent, stack[len(stack)-2], file)
			}
			require.Contains(t, []string{"counter", "gauge", "histogram"}, m.kind, "cannot read the type of metric %s", name)
			require.NotEmpty(t, m.help, "cannot read the help text of metric %s", name)
			for label, values := range all[name].labels { // declared once for each label value
				m.labels[label] = append(values, m.labels[label]...)
			}
			all[name] = m
			return true
		})
	}
	return all
}

// metricOfCall reads Gauge and Counter(name, help, value, label, labelValue), and Counters(name, help, label, values).
func metricOfCall(call *ast.CallExpr) metricDoc {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || len(call.Args) < 4 {
		return metricDoc{}
	}
	m := metricDoc{strings.TrimSuffix(strings.ToLower(method.Sel.Name), "s"), literal(call.Args[1]), map[string][]string{}}
	if label := literal(call.Args[len(call.Args)-2]); label != "" {
		m.labels[label] = nil
		if last := call.Args[len(call.Args)-1]; literal(last) != "" || elements(last) != nil {
			m.labels[label] = literals(last)
		}
	}
	return m
}

// metricOfStruct reads a feature.Metric, or the options in a call of a Prometheus constructor.
func metricOfStruct(fields, parent ast.Node) metricDoc {
	m := metricDoc{labels: map[string][]string{}}
	for _, e := range elements(fields) {
		switch field := e.(*ast.KeyValueExpr); types.ExprString(field.Key) {
		case "Help":
			m.help = literal(field.Value)
		case "Kind":
			m.kind = strings.ToLower(strings.TrimPrefix(types.ExprString(field.Value), "feature."))
		case "Labels":
			for _, label := range elements(field.Value) {
				m.labels[literal(label.(*ast.KeyValueExpr).Key)] = nil
			}
		}
	}
	if call, ok := parent.(*ast.CallExpr); ok && m.kind == "" {
		m.kind = strings.ToLower(strings.TrimSuffix(strings.TrimPrefix(types.ExprString(call.Fun), "prometheus.New"), "Vec"))
		for _, arg := range call.Args[1:] {
			for _, label := range literals(arg) {
				m.labels[label] = nil
			}
		}
	}
	return m
}

// metricOfRow reads a row KEY: {name, label, help} of a table of counters. Code in the same file may add a constant label to it:
// if x == KEY { m.Labels["label"] = "value" }.
func metricOfRow(row *ast.CompositeLit, parent ast.Node, file *ast.File) metricDoc {
	entry, ok := parent.(*ast.KeyValueExpr)
	if !ok || len(row.Elts) != 3 {
		return metricDoc{}
	}
	m := metricDoc{"counter", literal(row.Elts[2]), map[string][]string{literal(row.Elts[1]): nil}}
	for n := range ast.Preorder(file) {
		if s, ok := n.(*ast.IfStmt); ok && strings.HasSuffix(types.ExprString(s.Cond), "== "+types.ExprString(entry.Key)) {
			if pair := literals(s.Body); len(pair) == 2 {
				m.labels[pair[0]] = pair[1:]
			}
		}
	}
	return m
}

// literal returns the value of a string literal, or "" if n is something else.
func literal(n ast.Node) string {
	if lit, ok := n.(*ast.BasicLit); ok && lit.Kind == token.STRING {
		s, _ := strconv.Unquote(lit.Value) // the parser has checked it
		return s
	}
	return ""
}

// literals returns the non-empty string literals within root, in source order.
func literals(root ast.Node) (all []string) {
	for n := range ast.Preorder(root) {
		if s := literal(n); s != "" {
			all = append(all, s)
		}
	}
	return all
}

// elements returns the elements of a composite literal, or nil if n is something else.
func elements(n ast.Node) []ast.Expr {
	if lit, ok := n.(*ast.CompositeLit); ok {
		return lit.Elts
	}
	return nil
}
