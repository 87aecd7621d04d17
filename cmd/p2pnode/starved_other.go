//go:build !linux

package main

import "context"

func relaxTimersWhileStarved(context.Context) {}
