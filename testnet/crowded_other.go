//go:build !linux

package testnet

import "os/exec"

func startWithSlack(cmd *exec.Cmd) error { return cmd.Start() }
