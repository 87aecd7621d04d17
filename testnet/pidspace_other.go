//go:build !darwin

package testnet

import (
	"os"
	"strings"
)

// systemPIDSpace identifies this boot and PID namespace on Linux. It is empty without /proc.
func systemPIDSpace() string {
	boot, bootErr := os.ReadFile("/proc/sys/kernel/random/boot_id")
	namespace, namespaceErr := os.Readlink("/proc/self/ns/pid")
	if bootErr != nil || namespaceErr != nil {
		return ""
	}
	return strings.TrimSpace(string(boot)) + " " + namespace
}
