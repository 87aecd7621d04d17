package testnet

import "syscall"

// systemPIDSpace identifies this boot. The host name would not do, because macOS changes it with the network.
func systemPIDSpace() string {
	boot, _ := syscall.Sysctl("kern.bootsessionuuid") // empty on failure
	return boot
}
