package main

// This file measures whole networks that run in one process, with the program in ./crowd.

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os/exec"
	"strconv"
)

// crowdContenders returns the kinds of ./crowd.
func crowdContenders() (all []*contender) {
	for _, name := range []string{reference, "gossipsub", "serf", "memberlist"} {
		all = append(all, &contender{name: name, family: crowds, untracked: name == "gossipsub"})
	}
	return all
}

func crowdMeasures() []measure {
	const changes = "all nodes change keys of their own with values of 16 B, and three nodes time them"
	type column = crowdColumn
	seconds := func(key string) column { return column{key, figure{name: key, unit: "s", digits: 3, ratio: true}} }
	count := func(key string) column { return column{key, figure{name: key}} }
	all := []measure{
		crowdMeasure("throughput", "throughput", 32, changes+"; the rate doubles every 5 s while 99 % arrive within 2 s",
			column{"changes", figure{name: "changes a second", ratio: true}}, column{"p99", figure{name: "p99", unit: "s", digits: 2}},
			column{"bytes", figure{name: "bytes per change and node at 100 a second", ratio: true}}),
		crowdMeasure("burst", "burst", 32, changes+"; 6,400 a second for 5 s, then up to 20 s to catch up",
			column{"accepted", figure{name: "accepted in", unit: "s", digits: 1}}, count("refused"),
			column{"missing", figure{name: "percent missing", digits: 1}}, seconds("slowest"), count("suspicions")),
	}
	for _, n := range []int{16, 64, 128} {
		all = append(all, crowdMeasure(fmt.Sprint("spread-", n), "spread", n, "20 single changes, each timed until the last node has it",
			seconds("median"), seconds("slowest"), count("incomplete")))
	}
	form := crowdMeasure("form", "form", 128, "from the first start until all nodes see all alive; each joins through one earlier node",
		column{"time", figure{name: "time", unit: "s", digits: 1, ratio: true}},
		column{"sent", figure{name: "sent", unit: "MiB", digits: 1, ratio: true}})
	form.tracking = true
	return append(all, form)
}

// crowdColumn is a figure, and the key of its value in the output of ./crowd.
type crowdColumn struct {
	key string
	figure
}

func crowdMeasure(name, kind string, nodes int, what string, columns ...crowdColumn) measure {
	run := func(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
		ctx, cancel := context.WithTimeout(ctx, startWait)
		defer cancel()
		cmd := exec.CommandContext(ctx, s.crowd, "-kind", cl.c.name, "-measure", kind, "-nodes", strconv.Itoa(len(cl.members)), "-dir", cl.dir)
		var out bytes.Buffer
		cmd.Stdout = &out
		done, err := runLogged(cl, 0, cmd)
		if err != nil {
			return nil, err
		}
		defer done()
		if cmd.Wait() != nil {
			return nil, endedError("crowd", cmd, cl.logFile(0))
		}
		var values map[string]float64
		if err := json.Unmarshal(out.Bytes(), &values); err != nil {
			return nil, err
		}
		var figures []figure
		for _, c := range columns {
			var measured bool
			if c.value, measured = values[c.key]; !measured {
				c.value = math.NaN()
			}
			figures = append(figures, c.figure)
		}
		return figures, nil
	}
	return measure{name: name, nodes: nodes, family: crowds, what: what, run: run}
}
