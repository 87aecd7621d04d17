package main

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/p2pnode/p2pnode/testnet/internal/lab"
)

const help = `exec HOST COMMAND...      run a command on a host; end it with & to run it in the background
partition A,B / C / ...   partition hosts; hosts that are not listed reach all others
cut HOST                  silently drop all packets from and to a host
loss HOST 10%             drop this share of the packets to a host
delay HOST 50ms           add latency to a host's packets, in each direction
limit HOST 256            restrict a host's link to so many kbit/s, in each direction
heal                      remove all partitions, cuts, loss, delay and limits
rebind HOST 11.0.9.9      move a host, or its NAT, to another public address
hosts                     list the hosts
down                      stop everything`

var (
	errDown      = errors.New("down") // returned by the command that shuts the lab down
	errNoCommand = errors.New("unknown command; the commands are:\n" + help)
)

// shell executes command lines in a lab.
type shell struct {
	lab   *lab.Lab
	names []string  // host names, indexed by host number
	in    io.Reader // standard input of the programs that it runs; may be nil
	out   io.Writer
}

// newShell creates the lab. A kind is "public" or a lab.NAT, optionally followed by ":N" for N hosts.
func newShell(kinds []string, in io.Reader, out io.Writer) (s *shell, err error) {
	s = &shell{in: in, out: out}
	type hosts struct {
		kind string
		n    int
	}
	var public int
	var behind []hosts
	for _, kind := range kinds {
		h := hosts{kind, 1}
		if name, n, ok := strings.Cut(kind, ":"); ok {
			h.kind = name
			if h.n, err = strconv.Atoi(n); err != nil {
				return nil, fmt.Errorf("%s: %w", kind, err)
			}
		}
		if h.kind == "public" {
			public += h.n
		} else {
			behind = append(behind, h)
		}
	}
	if s.lab, err = lab.New(public); err != nil {
		return nil, err
	}
	s.name("public", public)
	for _, h := range behind {
		if _, err := s.lab.AddNAT(lab.NAT(h.kind), h.n); err != nil {
			return nil, errors.Join(err, s.lab.Close())
		}
		s.name(h.kind, h.n)
	}
	return s, nil
}

// name names the next n hosts kind1, kind2 and so on.
func (s *shell) name(kind string, n int) {
	for i := 1; n > 0; i++ {
		if name := kind + strconv.Itoa(i); !slices.Contains(s.names, name) {
			s.names = append(s.names, name)
			n--
		}
	}
}

func (s *shell) show() {
	w := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "HOST\tSEEN AT\tITS OWN ADDRESS")
	for i, name := range s.names {
		fmt.Fprintf(w, "%s\t%s\t%s\n", name, s.lab.Addr(i), s.lab.OwnAddr(i))
	}
	w.Flush()
}

// do executes one command line.
func (s *shell) do(line string) error {
	words := strings.Fields(line)
	if len(words) == 0 || strings.HasPrefix(words[0], "#") {
		return nil
	}
	switch words[0] {
	case "hosts":
		s.show()
		return nil
	case "down":
		return errDown
	case "heal":
		return s.heal()
	case "partition":
		return s.partition(strings.Join(words[1:], ""))
	}
	if len(words) < 2 {
		return errNoCommand
	}
	host, err := s.host(words[1])
	if err != nil {
		return err
	}
	return s.doAt(host, words[0], strings.Join(words[2:], " "))
}

// doAt executes a command that applies to one host.
func (s *shell) doAt(host int, command, how string) error {
	switch command {
	case "exec":
		return s.exec(host, how)
	case "cut":
		return s.lab.Silence(host)
	case "loss":
		percent, err := strconv.ParseFloat(strings.TrimSuffix(how, "%"), 64)
		if err != nil {
			return err
		}
		return s.lab.Loss(host, percent/100)
	case "delay":
		d, err := time.ParseDuration(how)
		if err != nil {
			return err
		}
		return s.lab.Delay(host, d)
	case "limit":
		kbits, err := strconv.Atoi(how)
		if err != nil {
			return err
		}
		return s.lab.Limit(host, 1000*kbits)
	case "rebind":
		addr, err := netip.ParseAddr(how)
		if err != nil {
			return err
		}
		return s.lab.SetAddr(host, addr)
	}
	return errNoCommand
}

// host returns the number of the named host.
func (s *shell) host(name string) (int, error) {
	if i := slices.Index(s.names, name); i >= 0 {
		return i, nil
	}
	return 0, fmt.Errorf("unknown host %q; the hosts are %s", name, strings.Join(s.names, ", "))
}

func (s *shell) heal() error {
	for i := range s.names {
		if err := s.lab.Restore(i); err != nil {
			return err
		}
	}
	return s.lab.Partition()
}

// partition partitions the hosts as given in the form "A,B/C".
func (s *shell) partition(text string) error {
	var sides [][]int
	for side := range strings.SplitSeq(text, "/") {
		var hosts []int
		for name := range strings.SplitSeq(side, ",") {
			i, err := s.host(name)
			if err != nil {
				return err
			}
			hosts = append(hosts, i)
		}
		sides = append(sides, hosts)
	}
	return s.lab.Partition(sides...)
}

// exec runs a sh command on a host, and waits for it unless it ends with &.
func (s *shell) exec(host int, command string) error {
	command, background := strings.CutSuffix(command, "&")
	if background {
		command = "exec " + command // replace the shell, so that the lab can kill the program directly
	}
	cmd := exec.Command("sh", "-c", command)
	cmd.Stdout, cmd.Stderr = s.out, s.out
	if !background {
		cmd.Stdin = s.in
		// Let Ctrl-C stop the command, not natlab.
		interrupts := make(chan os.Signal, 1)
		signal.Notify(interrupts, os.Interrupt)
		defer signal.Stop(interrupts)
	}
	if err := s.lab.Start(host, cmd); err != nil {
		return err
	}
	if background {
		go func() { _ = cmd.Wait() }() // the command prints its own errors
		return nil
	}
	return cmd.Wait()
}
