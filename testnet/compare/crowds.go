package main

// This file measures whole networks on loopback, with the program in ./crowd.

import (
	"bytes"
	"context"
	"encoding/json"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// crowdContenders returns the kinds of ./crowd.
func crowdContenders() (all []*contender) {
	for _, name := range []string{reference, released, "gossipsub", "serf", "memberlist"} {
		all = append(all, &contender{name: name, family: crowds, untracked: name == "gossipsub"})
	}
	return all
}

func crowdMeasures() []measure {
	const changes = "all nodes change keys of their own with values of 16 B, and three nodes time them"
	const doubling = changes + "; the rate doubles every 5 s while 99 % arrive within 2 s"
	throughput := []crowdColumn{
		{"changes", figure{name: "changes a second", ratio: true}}, {"p99", figure{name: "p99", unit: "s", digits: 2}},
		{"bytes", figure{name: "bytes per change and node at 100 a second", ratio: true}},
	}
	all := []measure{
		crowdMeasure("throughput", 32, doubling, throughput, "-measure", "throughput"),
		crowdMeasure("subscriber", 32, doubling+"; there is a plain subscriber", throughput, "-measure", "throughput", "-subscribers=1"),
		crowdMeasure("burst", 32, changes+"; 6,400 a second for 5 s, then up to 20 s to catch up", []crowdColumn{
			{"accepted", figure{name: "accepted in", unit: "s", digits: 1}}, {"refused", figure{name: "refused"}},
			{"missing", figure{name: "percent missing", digits: 1}}, {"slowest", figure{name: "slowest", unit: "s", digits: 3, ratio: true}},
			{"suspicions", figure{name: "suspicions"}},
		}, "-measure", "burst"),
		crowdMeasure("sequential", 32, "one node writes one value after the other for 5 s, and three nodes time them", []crowdColumn{
			throughput[0], {"median", figure{name: "median", unit: "s", digits: 3}}, {"p99", figure{name: "p99", unit: "s", digits: 3}},
			{"missing", figure{name: "missing"}},
		}, "-measure", "sequential"),
		crowdMeasure("spread", 32, "20 single changes, each until the last node has it", []crowdColumn{
			{"median", figure{name: "median", unit: "s", digits: 4, ratio: true}},
			{"slowest", figure{name: "slowest", unit: "s", digits: 4, highest: true}}, {"incomplete", figure{name: "incomplete", highest: true}},
		}, "-measure", "spread"),
	}
	form := crowdMeasure("form", 128, "from the first start until all nodes see all alive", []crowdColumn{
		{"time", figure{name: "time", unit: "s", digits: 1, ratio: true}}, {"sent", figure{name: "sent", unit: "MiB", digits: 1, ratio: true}},
		{"later", figure{name: "sent in the next 15 s", unit: "MiB", digits: 1, ratio: true}},
	}, "-measure", "form")
	form.tracking = true
	return append(all, form)
}

// crowdColumn is a figure, and the key of its value in the output of ./crowd.
type crowdColumn struct {
	key string
	figure
}

// runCrowd runs ./crowd for the contender of cl, and returns its output.
func (s *session) runCrowd(ctx context.Context, cl *cluster, args ...string) (values map[string]float64, err error) {
	program, kind := s.crowd, cl.c.name
	if kind == released {
		kind = reference
		if program, err = s.releasedCrowd(); err != nil {
			return nil, err
		}
	}
	dir, err := os.MkdirTemp(cl.dir, "")
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	common := []string{"-kind", kind, "-nodes", strconv.Itoa(len(cl.members)), "-dir", dir}
	cmd := exec.CommandContext(ctx, program, slices.Concat(common, args, strings.Fields(s.crowdFlags))...)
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
	err = json.Unmarshal(out.Bytes(), &values)
	return values, err
}

// crowdMeasure returns a measure that runs ./crowd once with args.
func crowdMeasure(name string, nodes int, what string, columns []crowdColumn, args ...string) measure {
	run := func(ctx context.Context, s *session, cl *cluster) ([]figure, error) {
		values, err := s.runCrowd(ctx, cl, args...)
		if err != nil {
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
