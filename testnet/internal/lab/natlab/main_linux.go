// Command natlab only supports tests. It creates a virtual network of hosts and NATs on this machine and executes
// commands from standard input, one per line. At the end of the input it removes the network. It requires root, ip and
// nft.
//
//	go run ./testnet/internal/lab/natlab public:2 cone symmetric
//
// Each argument is a kind of host with an optional count: either public hosts, or hosts behind one NAT of a kind described in package
// lab. The default is public:2 cone cone.
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/mattn/go-isatty"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "natlab:", err)
		os.Exit(1)
	}
}

func run(kinds []string) error {
	if len(kinds) == 0 {
		kinds = []string{"public:2", "cone", "cone"}
	}
	if slices.ContainsFunc(kinds, func(kind string) bool { return strings.HasPrefix(kind, "-") }) {
		return fmt.Errorf("usage: natlab [KIND[:N]]...\n%s", help)
	}
	person := isatty.IsTerminal(os.Stdin.Fd())
	var in io.Reader
	if person {
		in = os.Stdin
	}
	s, err := newShell(kinds, in, os.Stdout)
	if err != nil {
		return err
	}
	defer s.lab.Close()
	if person {
		s.show()
		fmt.Println(help)
	}
	lines := bufio.NewScanner(os.Stdin)
	for {
		if person {
			fmt.Print("> ")
		}
		if !lines.Scan() {
			return lines.Err()
		}
		switch err := s.do(lines.Text()); {
		case errors.Is(err, errDown):
			return nil
		case err != nil && !person:
			return fmt.Errorf("%s: %w", lines.Text(), err)
		case err != nil:
			fmt.Println(err)
		}
	}
}
