package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// clockTick is the unit of times in /proc/PID/stat: sysconf(_SC_CLK_TCK), which is 100 per second on every Linux since
// 2.6.
const clockTick = 10 * time.Millisecond

// usage is a process's CPU time since its start, and its current resident memory.
type usage struct {
	cpu time.Duration // user and system time of all threads, rounded down to clockTick
	rss int64         // bytes
}

func processUsage(pid int) (usage, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return usage{}, err
	}
	return parseStat(string(b), int64(os.Getpagesize()))
}

// privateBytes returns the resident memory of a process, without the pages of files that all processes of one program share.
func privateBytes(pid int) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid))
	if err != nil {
		return 0, err
	}
	var size, resident, shared int64
	_, err = fmt.Sscan(string(b), &size, &resident, &shared)
	return (resident - shared) * int64(os.Getpagesize()), err
}

// parseStat parses /proc/PID/stat. The program's name, in parentheses, may contain any character, so fields are counted
// from the last ")", which precedes field 3.
func parseStat(stat string, pageSize int64) (usage, error) {
	_, rest, _ := strings.CutLast(stat, ")")
	fields := strings.Fields(rest)
	if len(fields) < 22 {
		return usage{}, errors.New("/proc/PID/stat has an unknown form")
	}
	var n [3]int64
	for j, field := range []int{14, 15, 24} { // utime, stime and rss, as numbered in proc(5)
		var err error
		if n[j], err = strconv.ParseInt(fields[field-3], 10, 64); err != nil {
			return usage{}, fmt.Errorf("field %d of /proc/PID/stat: %w", field, err)
		}
	}
	return usage{cpu: time.Duration(n[0]+n[1]) * clockTick, rss: n[2] * pageSize}, nil
}
