package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// lineQueue is the maximum number of packets in flight in one direction. Further packets are dropped, as by a router.
const lineQueue = 10_000

// line adds latency between a host and its switch. It consists of two TAP devices, between which this process forwards
// each packet after a delay.
type line struct {
	ends    [2]*os.File
	delay   atomic.Int64 // in ns, each way
	carried sync.WaitGroup
}

// plug returns the switch port that leads to h: its own port, or the near end of its line.
func (h *host) plug() string {
	if h.line != nil {
		return "near-" + h.port
	}
	return h.port
}

// lengthen inserts a line, initially without delay, between h and the switch.
func (s *segment) lengthen(h *host) error {
	l := &line{}
	var err error
	names := [2]string{"near-" + h.port, "far-" + h.port}
	for i, name := range names {
		s.do(func() { l.ends[i], err = openTAP(name) })
		if err != nil {
			return errors.Join(err, l.close())
		}
	}
	// Move the host's port to a new bridge, together with the far end of the line.
	links := strings.NewReplacer("NEAR", names[0], "FAR", names[1], "PORT", h.port).Replace(`
link add line-PORT type bridge
link set line-PORT up
link set FAR master line-PORT up
link set NEAR master switch up
link set PORT master line-PORT
`)
	if err := s.run(links, "ip", "-batch", "-"); err != nil {
		return errors.Join(err, l.close())
	}
	l.carried.Go(func() { l.carry(l.ends[0], l.ends[1]) })
	l.carried.Go(func() { l.carry(l.ends[1], l.ends[0]) })
	h.line = l
	return s.filter()
}

// openTAP creates a TAP device in the calling thread's namespace. Closing the file removes the device.
func openTAP(name string) (*os.File, error) {
	const path = "/dev/net/tun"
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrUnavailable, path, err)
	}
	request, err := unix.NewIfreq(name)
	if err == nil {
		request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		unix.Close(fd)
		return nil, fmt.Errorf("make the TAP device %s: %w", name, err)
	}
	return os.NewFile(uintptr(fd), path), nil
}

// carry forwards packets from one end to the other, in order, until the line is closed.
func (l *line) carry(from, to *os.File) {
	type packet struct {
		frame []byte
		due   time.Time
	}
	way := make(chan packet, lineQueue)
	l.carried.Go(func() {
		for p := range way {
			time.Sleep(time.Until(p.due))
			_, _ = to.Write(p.frame) // fails when the line is closed
		}
	})
	defer close(way)
	buf := make([]byte, 1<<16)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		select {
		case way <- packet{bytes.Clone(buf[:n]), time.Now().Add(time.Duration(l.delay.Load()))}:
		default:
		}
	}
}

func (l *line) close() error {
	l.delay.Store(0)
	var errs []error
	for _, end := range l.ends {
		if end != nil {
			errs = append(errs, end.Close())
		}
	}
	l.carried.Wait()
	return errors.Join(errs...)
}
