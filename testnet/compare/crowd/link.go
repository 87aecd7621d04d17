package main

// This file makes the loopback interface behave like a worse network.

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	regionCount = 3
	regionDelay = 40 * time.Millisecond // one way
	// isolatedEnv is set once this program runs in a network namespace of its own.
	isolatedEnv = "CROWD_ISOLATED"
)

// links are the shell commands for each value of -link.
var links = map[string]string{
	"relay": "true", // see startRelay
	"20mbit": `ip link set lo mtu 1500
		tc qdisc add dev lo root tbf rate 20mbit burst 32k latency 400ms`,
	"loss": `ip link set lo mtu 1500
		nft 'add table ip crowd; add chain ip crowd loss { type filter hook input priority 0; }'
		nft 'add rule ip crowd loss numgen random mod 100 < 5 drop'`,
	// Packets leave through the device of delayRegions, and are delivered when they come back from it.
	"regions": `ip link set regions up txqueuelen 10000
		echo 1 | tee /proc/sys/net/ipv4/conf/regions/route_localnet /proc/sys/net/ipv4/conf/regions/accept_local
		ip route add default dev regions src 127.0.0.1 table 1
		ip rule add pref 2 lookup local
		ip rule add pref 1 iif lo ipproto tcp lookup 1
		ip rule add pref 1 iif lo ipproto udp lookup 1
		ip rule del pref 0`,
}

// isolate restarts this program in a new network namespace, unless it has done so, so that no other program's traffic is affected.
func isolate() error {
	if os.Getenv(isolatedEnv) != "" {
		return nil
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	args := append([]string{"unshare", "-n", "sh", "-c", `ip link set lo up && exec "$@"`, "-"}, os.Args...)
	return syscall.Exec(unshare, args, append(os.Environ(), isolatedEnv+"=1"))
}

// impair applies one of links. It needs isolate.
func impair(link string) error {
	if link == "regions" {
		if err := delayRegions(); err != nil {
			return fmt.Errorf("creating a TUN device: %w", err)
		}
	}
	if said, err := exec.Command("sh", "-ec", links[link]).CombinedOutput(); err != nil {
		return fmt.Errorf("-link %s: %w: %s", link, err, said)
	}
	return nil
}

// withinRegion reports whether an IPv4 packet stays in one region. A libp2p host dials from its listening port, so the port identifies
// the node. If TCP cannot reuse that port, it dials from a new one, which names no region. Linux gives odd ports to listeners and even
// ports to dialers, so a connection with an even port counts as distant. Otherwise it could be a shortcut between two regions.
func withinRegion(packet []byte) bool {
	ports := packet[4*(packet[0]&0xf):]
	from, to := binary.BigEndian.Uint16(ports), binary.BigEndian.Uint16(ports[2:])
	if packet[9] == unix.IPPROTO_TCP && (from%2 == 0 || to%2 == 0) {
		return false
	}
	return from%regionCount == to%regionCount
}

// delayRegions creates a device that returns each packet, after regionDelay if it leaves its region. Many kernels of virtual machines
// lack netem.
func delayRegions() error {
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	request, err := unix.NewIfreq("regions")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return err
	}
	type packet struct {
		data []byte
		due  time.Time
	}
	device, far := os.NewFile(uintptr(fd), "regions"), make(chan packet, 1<<16)
	go func() {
		for p := range far {
			time.Sleep(time.Until(p.due))
			_, _ = device.Write(p.data) // a failure is a lost packet
		}
	}()
	go func() {
		buffer := make([]byte, 1<<16)
		for n, err := device.Read(buffer); err == nil; n, err = device.Read(buffer) {
			if withinRegion(buffer) {
				_, _ = device.Write(buffer[:n])
			} else {
				far <- packet{append([]byte(nil), buffer[:n]...), time.Now().Add(regionDelay)}
			}
		}
	}()
	return nil
}
