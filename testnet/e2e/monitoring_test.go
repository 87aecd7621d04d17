package e2e

// This file tests the alert rules and the Grafana dashboard in docs/monitoring.

import (
	"context"
	"encoding/json"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/p2pnode/p2pnode/testnet"
	"github.com/p2pnode/p2pnode/testnet/testkit/need"
)

// alertRules returns the expression of each alert, by name.
func alertRules(t *testing.T) map[string]string {
	var file struct {
		Groups []struct {
			Rules []struct{ Alert, Expr string }
		}
	}
	require.NoError(t, yaml.Unmarshal([]byte(readDoc(t, "monitoring/alerts.yml")), &file))
	rules := map[string]string{}
	for _, group := range file.Groups {
		for _, rule := range group.Rules {
			rules[rule.Alert] = rule.Expr
		}
	}
	require.NotEmpty(t, rules)
	return rules
}

func TestMonitoringAlertsFire(t *testing.T) {
	t.Parallel()
	for alert := range alertRules(t) {
		assert.Contains(t, readDoc(t, "monitoring/alerts_test.yml"), "- alertname: "+alert+"\n")
	}
	need.Programs(t, "promtool")
	out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", "../../docs/monitoring/alerts_test.yml").CombinedOutput()
	require.NoError(t, err, "%s", out)
}

// monitoringQueries returns the PromQL of all alerts, panels and dashboard variables.
func monitoringQueries(t *testing.T) []string {
	var dashboard struct {
		Templating struct {
			List []struct{ Type, Query string }
		}
		Panels []struct{ Targets []struct{ Expr string } }
	}
	require.NoError(t, json.Unmarshal([]byte(readDoc(t, "monitoring/grafana.json")), &dashboard))
	require.NotEmpty(t, dashboard.Panels)
	queries := slices.Collect(maps.Values(alertRules(t)))
	for _, variable := range dashboard.Templating.List {
		if variable.Type == "query" {
			queries = append(queries, variable.Query)
		}
	}
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, target.Expr)
		}
	}
	return queries
}

// promNames returns the metrics and the labels that a query names, apart from those that Prometheus adds to every target.
func promNames(query string) (metrics, labels []string) {
	query = regexp.MustCompile(`"[^"]*"|\[[^\]]*\]|\b\d\w*`).ReplaceAllString(query, "") // strings, ranges and numbers
	word := regexp.MustCompile(`\w+`)
	query = regexp.MustCompile(`\{[^}]*\}|\b(by|on) \([^)]*\)`).ReplaceAllStringFunc(query, func(list string) string {
		labels = append(labels, word.FindAllString(list, -1)...)
		return " "
	})
	metrics = word.FindAllString(regexp.MustCompile(`\w+ *\(`).ReplaceAllString(query, " "), -1) // without the functions
	builtin := func(name string) bool {
		return slices.Contains(strings.Fields("up job instance and or unless by on offset group_left"), name)
	}
	return slices.DeleteFunc(metrics, builtin), slices.DeleteFunc(labels, builtin)
}

// A node exports many counters only after their first event, so this test reads metrics.md, which is generated from the declarations.
// TestMonitoringShowsAPartition looks for the metrics of the libraries.
func TestMonitoringUsesDeclaredMetrics(t *testing.T) {
	t.Parallel()
	declared := map[string]string{} // the labels of each metric
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| \\w+ \\|([^|]*)").FindAllStringSubmatch(readDoc(t, "reference/metrics.md"), -1) {
		declared[row[1]] = row[2]
	}
	for _, query := range monitoringQueries(t) {
		metrics, labels := promNames(query)
		assert.True(t, len(metrics) > 0 || strings.Contains(query, "up{"), "no metric in %s", query)
		var known string
		for _, name := range metrics {
			its, ok := declared[name]
			assert.True(t, ok || strings.HasPrefix(name, "process_"), "unknown metric %s in %s", name, query)
			known += its
		}
		for _, label := range labels {
			assert.Contains(t, known, "`"+label+"`", "unknown label in %s", query)
		}
	}
	for alert := range alertRules(t) {
		assert.Contains(t, readDoc(t, "monitoring.md"), "| `"+alert+"` |")
	}
}

// scrape returns the value of each series of a node, or nil if the node does not answer.
func (n testNet) scrape(ctx context.Context, name string) map[string]float64 {
	c := n.client(name)
	defer c.Close()
	text, err := c.Metrics(ctx)
	if err != nil {
		return nil
	}
	series := map[string]float64{}
	for _, sample := range regexp.MustCompile(`(?m)^(\w.*) (\S+)$`).FindAllStringSubmatch(string(text), -1) {
		series[sample[1]], err = strconv.ParseFloat(sample[2], 64)
		require.NoError(n.t, err)
	}
	return series
}

func TestMonitoringShowsAPartition(t *testing.T) {
	t.Parallel()
	const fingerprint, alive = `p2pnode_state_fingerprint{topic="main"}`, `p2pnode_members{status="alive"}`
	rules := alertRules(t)
	metrics, _ := promNames(rules["P2PNodeStateDiverged"])
	require.Equal(t, []string{"p2pnode_state_fingerprint"}, slices.Compact(metrics))
	require.Contains(t, rules["P2PNodePartitioned"], alive)

	n, names := up(t, 4), []string{"n1", "n2", "n3", "n4"}
	// await waits until the nodes report that many distinct fingerprints, and each of them that many live members.
	await := func(what string, states int, members float64) {
		ctx := n.within(3 * soon)
		n.poll(ctx, what, func() (any, bool) {
			distinct := map[float64]bool{}
			for _, name := range names {
				series := n.scrape(ctx, name)
				value, ok := series[fingerprint]
				if !ok || series[alive] != members {
					return []any{name, series[alive]}, false
				}
				distinct[value] = true
			}
			return distinct, len(distinct) == states
		})
	}
	await("one state", 1, 4)

	ctx := n.within(soon)
	var series map[string]float64
	n.poll(ctx, "a scrape", func() (any, bool) { series = n.scrape(ctx, "n1"); return nil, series != nil })
	metrics, _ = promNames(strings.Join(monitoringQueries(t), "\n"))
	for _, name := range metrics {
		if strings.HasPrefix(name, "process_") {
			assert.Contains(t, series, name)
		}
	}

	require.NoError(t, testnet.Partition(t.Context(), n.o, [][]string{names[:2], names[2:]}))
	n.set("n1", "color", "red")
	await("one state on each side", 2, 2)
	require.NoError(t, testnet.Heal(t.Context(), n.o))
	await("one state again", 1, 4)
}
