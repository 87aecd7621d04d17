package lab

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// upnpRules defines the chains to which miniupnpd adds its port mappings, and the rules that jump to them.
const upnpRules = `
table inet filter {
	chain miniupnpd {}
	chain prerouting_miniupnpd {}
	chain postrouting_miniupnpd {}
	chain forward {
		type filter hook forward priority filter
		jump miniupnpd
	}
	chain prerouting {
		type nat hook prerouting priority dstnat
		jump prerouting_miniupnpd
	}
	chain postrouting {
		type nat hook postrouting priority srcnat - 1
		jump postrouting_miniupnpd
	}
}
`

// forwardToWhoAsks starts miniupnpd on the gateway h and waits until it is listening.
func (h *host) forwardToWhoAsks() error {
	program, err := exec.LookPath("miniupnpd")
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	if err := h.run(upnpRules, "nft", "-f", "-"); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "p2pnode-upnp-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir) // miniupnpd needs no files once it is listening
	conf := filepath.Join(dir, "conf")
	settings := "ext_ifname=eth0\nlistening_ip=switch\nenable_upnp=yes\nenable_natpmp=yes\nsecure_mode=yes\n"
	if err := os.WriteFile(conf, []byte(settings), 0o600); err != nil {
		return err
	}
	cmd := exec.Command(program, "-d", "-f", conf, "-P", filepath.Join(dir, "pid"))
	said, err := cmd.StderrPipe()
	if err != nil {
		return err
	}
	if err := h.start(cmd); err != nil {
		return err
	}
	var lines []string
	for s := bufio.NewScanner(said); s.Scan(); {
		lines = append(lines, s.Text())
		if strings.Contains(s.Text(), "Listening for NAT-PMP") { // its last startup message
			go func() {
				_, _ = io.Copy(io.Discard, said)
				_ = cmd.Wait() // it is killed when the lab closes
			}()
			return nil
		}
	}
	return errors.Join(fmt.Errorf("miniupnpd ended: %s", strings.Join(lines, "; ")), cmd.Wait())
}
