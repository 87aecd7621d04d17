package main

// This file measures delay and cost at a steady rate of changes.

import (
	"fmt"
	"strconv"
)

// curveRates are the changes per second at which the curve is measured.
var curveRates = []int{1, 15, 100, 150, 400, 1600, 6400}

var pointColumns = []crowdColumn{
	{"median", figure{name: "median delay", unit: "ms", digits: 1}},
	{"p99", figure{name: "p99 delay", unit: "ms"}},
	{"jump", figure{name: "p99 after the jump", unit: "ms"}},
	{"bytes", figure{name: "sent per change and node", unit: "B"}},
	{"cores", figure{name: "CPU", unit: "cores", digits: 2}},
	{"detection", figure{name: "detection", unit: "s", digits: 1}},
	{"suspicions", figure{name: "false suspicions", highest: true}},
	{"frozen", figure{name: "p99 after the freeze", unit: "ms"}},
	{"subscriber-median", figure{name: "subscriber's median", unit: "ms", digits: 1}},
	{"subscriber-p99", figure{name: "subscriber's p99", unit: "ms"}},
	{"subscriber-missing", figure{name: "subscriber's losses", highest: true}},
}

func curveName(rate int) string { return fmt.Sprint("curve-", rate) }

// pointMeasure applies one rate. who says which nodes write, and who reads.
func pointMeasure(name string, nodes, rate int, who string, args ...string) measure {
	what := fmt.Sprintf("a jump from no load to %d changes a second %s; after 9 s, one more member goes silent", rate, who)
	return crowdMeasure(name, nodes, what, pointColumns, append(args, "-measure", "point", "-rate", strconv.Itoa(rate))...)
}

func curveMeasures() (all []measure) {
	for _, rate := range curveRates {
		all = append(all, pointMeasure(curveName(rate), 16, rate, "by all nodes in turn"))
	}
	return append(all,
		pointMeasure("steady", 16, 60, "by one node", "-writers", "1"),
		pointMeasure("audience", 3, 5, "for 1,000 plain subscribers", "-subscribers", "1000"))
}
