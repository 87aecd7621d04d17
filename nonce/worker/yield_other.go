//go:build !linux

package worker

func yieldCore() {}
