package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
	"github.com/p2pnode/p2pnode/testnet"
)

// requestTimeout is the default --timeout of a command that makes a single request.
const requestTimeout = 10 * time.Second

// app holds the standard streams and the global flags of one invocation.
type app struct {
	in       io.Reader
	out, err io.Writer
	lost     atomic.Pointer[error] // first write error of printf; atomic because run prints from several goroutines
	signals  chan os.Signal        // signals that stop the command

	json, quiet, verbose, noColor bool

	api     string
	home    string
	node    string
	timeout duration
	topic   string // --topic of the state and work commands
	config  string // --config of init

	command string // the running command, such as "state-get"

	ownsFiles bool // the command creates or locks a node's files, so it must not default to those of the system service

	reconnect bool // watches outlive a restart of the node
}

func (a *app) globalFlags(f *pflag.FlagSet) {
	f.BoolVar(&a.json, "json", false, "print JSON; streams print one object per line")
	f.BoolVarP(&a.quiet, "quiet", "q", false, "print only the requested data, without messages")
	f.BoolVarP(&a.verbose, "verbose", "v", false, "print more detail, and the cause and the code of an error")
	f.BoolVar(&a.noColor, "no-color", false, "disable coloured output (or set NO_COLOR)")
	f.Var((*nonEmpty)(&a.api), "api", "API address of the node: unix:PATH, tcp://HOST:PORT or https://HOST:PORT")
	f.Var((*nonEmpty)(&a.home), "home", "directory for the node's files (default: the XDG base directories)")
	f.Var((*nonEmpty)(&a.node), "node", "testnet node to connect to: nX or TESTNET/nX")
	f.Var(&a.timeout, "timeout", "time limit, such as 5s or 5m (default 10s; 30s for wait; none for watching or for waiting for a job)")
}

// paths returns the paths of the node that the flags and the environment select.
func (a *app) paths() (node.Paths, error) {
	if a.node != "" {
		home, _, err := testnet.Locate(testnet.Options{}, a.node)
		if err != nil {
			return node.Paths{}, err
		}
		return node.HomePaths(home)
	}
	if home := firstOf(a.home, os.Getenv(config.EnvHome)); home != "" {
		return node.HomePaths(home)
	}
	return a.defaultPaths()
}

// namedAPI returns the address that --api or P2PNODE_API names, or "" if the node is selected by its home.
func (a *app) namedAPI() string {
	if a.api == "" && a.node == "" && a.home == "" {
		return os.Getenv(config.EnvAPI)
	}
	return a.api
}

// apiAddr returns the API address of the selected node. Package node/client must select the same one.
func (a *app) apiAddr() (string, error) {
	if named := a.namedAPI(); named != "" {
		return named, nil
	}
	if a.node != "" {
		_, addr, err := testnet.Locate(testnet.Options{}, a.node)
		return addr, err
	}
	p, err := a.paths()
	if err != nil {
		return "", err
	}
	// A node writes where its API is into its lock file, since its configuration may put it anywhere.
	if info, err := node.ReadLock(p.Data); err == nil && info.API != "" {
		if info.API == config.APIOff {
			return "", node.NewError(node.CodeAPINotRunning, nil, "the node in "+p.Data+" was started without an API (api.listen = \"off\")", "")
		}
		return info.API, nil
	}
	return "unix:" + p.Socket, p.CheckSocket()
}

// next returns a p2pnode command line with the given words, and with the flags of this invocation that select the node
// and topic.
func (a *app) next(words ...string) string {
	for _, f := range []struct{ name, value string }{
		{"--home", a.home}, {"--node", a.node}, {"--api", a.api}, {"--config", a.config}, {"--topic", a.topic},
	} {
		if f.value != "" {
			words = append(words, f.name, f.value)
		}
	}
	line := "p2pnode"
	for _, word := range words {
		line += " " + shellWord(word)
	}
	return line
}

// client returns an API client for the node that the flags select.
func (a *app) client() (*api.Client, error) {
	addr, err := a.apiAddr()
	if err != nil {
		return nil, err
	}
	c, err := api.NewClient(addr)
	if err != nil {
		return nil, err
	}
	token, err := readToken(os.Getenv(config.EnvTokenFile))
	return c.WithTopic(a.topic).WithToken(token), err
}

// deadline limits ctx to --timeout, or to standard if the flag is not set. Zero means no limit.
func (a *app) deadline(ctx context.Context, standard time.Duration) (context.Context, context.CancelFunc) {
	d := standard
	if a.timeout.set {
		d = a.timeout.d
	}
	if d == 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d)
}

// ask calls f with a client and a context for a single request, and releases both afterwards.
func (a *app) ask(ctx context.Context, f func(context.Context, *api.Client) error) error {
	return a.talk(ctx, requestTimeout, f)
}

func (a *app) talk(ctx context.Context, limit time.Duration, f func(context.Context, *api.Client) error) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := a.deadline(ctx, limit)
	defer cancel()
	var once sync.Once
	return f(ctx, c.WithStaleWarning(func(state string) { once.Do(func() { a.warnStale(state) }) }))
}

// warnStale warns of a read on a node that is not current.
func (a *app) warnStale(state string) {
	state = strings.ReplaceAll(plain(state), "-", " ")
	a.warn("this node is "+state+", so its view may be incomplete or out of date", "p2pnode health")
}

// ended returns the result of a streaming command that has stopped: nil after Ctrl-C, a timeout error after --timeout.
func ended(ctx context.Context) error {
	if err := ctx.Err(); errors.Is(err, context.DeadlineExceeded) {
		return node.NewError(node.CodeTimeout, err, "the time limit set by --timeout expired", "")
	}
	return nil
}

// writeJSON writes v on one line, with a schema. For a terminal, it also escapes the unsafe characters that package json leaves as they are.
func (a *app) writeJSON(v any) error {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return err
	}
	text := a.withSchema(b.Bytes(), v)
	if isTerminal(a.out) {
		text = escapeJSON(text)
	}
	_, err := a.out.Write(text)
	return err
}

// printf writes to stdout. It records a write error, which execute reports when the command ends.
func (a *app) printf(format string, args ...any) {
	if _, err := fmt.Fprintf(a.out, format, args...); err != nil {
		a.lost.CompareAndSwap(nil, &err)
	}
}

// note writes an informational message to stderr, unless --quiet or --json is set.
func (a *app) note(format string, args ...any) {
	if !a.quiet && !a.json {
		fmt.Fprintf(a.err, format+"\n", args...)
	}
}

// warn writes a warning to stderr, even with --quiet, because something will not work as the user intended.
func (a *app) warn(detail, hint string) {
	fmt.Fprintf(a.err, "p2pnode: warning: %s\n", detail)
	if hint != "" {
		fmt.Fprintf(a.err, "p2pnode: hint: %s\n", a.forSameNode(hint))
	}
}

// terminal reports whether stdout is an interactive terminal.
func (a *app) terminal() bool { return isTerminal(a.out) && os.Getenv("TERM") != "dumb" }

// colors reports whether tables may be coloured: https://no-color.org.
func (a *app) colors() bool { return a.terminal() && !a.noColor && os.Getenv("NO_COLOR") == "" }

func isTerminal(stream any) bool {
	f, ok := fileOf(stream)
	return ok && isatty.IsTerminal(f.Fd())
}

func firstOf(values ...string) string {
	for _, v := range values {
		if v != "" {
			return v
		}
	}
	return ""
}

// nonEmpty is a flag value that selects a node, topic or owner. It rejects the empty string, which most likely comes
// from an unset variable in a script and would select a different one.
type nonEmpty string

func (s *nonEmpty) String() string { return string(*s) }

func (s *nonEmpty) Set(text string) error {
	if text == "" {
		return errors.New("must not be empty")
	}
	*s = nonEmpty(text)
	return nil
}

func (s *nonEmpty) Type() string { return "string" }

// duration is a flag value that holds a positive duration and requires a unit.
type duration struct {
	d   time.Duration
	set bool
}

func (d *duration) String() string {
	if !d.set {
		return ""
	}
	return d.d.String()
}

func (d *duration) Set(s string) error {
	v, err := config.ParseDuration(s)
	if err != nil {
		return err
	}
	d.d, d.set = v, true
	return nil
}

func (d *duration) Type() string { return "duration" }
