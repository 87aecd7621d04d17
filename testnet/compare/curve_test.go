package main

import (
	"math"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"gonum.org/v1/plot/plotter"
)

func TestCurveOmitsPointsThatWereNotMeasured(t *testing.T) {
	measured := func(name string, median float64) table {
		return table{measure: name, rows: []row{{contender: reference, figures: []figure{{value: median}}}, {contender: "gossipsub", note: "failed"}}}
	}
	tables := []table{measured("burst", 9), measured(curveName(1), 4), measured(curveName(100), 7), measured(curveName(6400), math.NaN())}
	require.Equal(t, plotter.XYs{{X: 1, Y: 4}, {X: 100, Y: 7}}, curvePoints(0, reference, tables))

	path := filepath.Join(t.TempDir(), "curve.svg")
	require.NoError(t, drawCurve(path, tables))
	svg, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Contains(t, string(svg), reference)
	require.NotContains(t, string(svg), "gossipsub")
}
