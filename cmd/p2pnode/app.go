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

// requestTimeout is how long a command that asks one question waits for its answer, unless --timeout says otherwise.
const requestTimeout = 10 * time.Second

// app is one command line: its streams and the flags that every command takes.
type app struct {
	in       io.Reader
	out, err io.Writer
	lost     atomic.Pointer[error] // why printf could not write, the first time; run calls it from several goroutines
	signals  chan os.Signal        // those that end the command

	json, quiet, verbose, noColor bool

	api     string
	home    string
	node    string
	timeout duration
	topic   string // of state and work commands
	config  string // of init

	command string // the running command, such as "state-get"

	ownsFiles bool // the command creates or locks a node's files, so it must not default to those of the system service

	reconnect bool // watches outlive a restart of the node
}

func (a *app) globalFlags(f *pflag.FlagSet) {
	f.BoolVar(&a.json, "json", false, "print JSON; streams print one object per line")
	f.BoolVarP(&a.quiet, "quiet", "q", false, "print only the requested data, without messages")
	f.BoolVarP(&a.verbose, "verbose", "v", false, "also print the cause and the code of an error")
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

// next is a command line for the same node: what follows p2pnode, with the flags that say which node and topic as they were given.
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

// client makes a client of the node that the flags mean.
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

// deadline bounds ctx by --timeout, or else by standard; 0 is no bound.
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

// ask makes a client and a context for one question, and closes both after f.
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

// ended is how an endless stream ends: well by Ctrl-C, as a time-out by --timeout.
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

// printf writes data to stdout. Callers need not look whether it could: execute does at the end.
func (a *app) printf(format string, args ...any) {
	if _, err := fmt.Fprintf(a.out, format, args...); err != nil {
		a.lost.CompareAndSwap(nil, &err)
	}
}

// note writes a message for people to stderr, unless --quiet or --json.
func (a *app) note(format string, args ...any) {
	if !a.quiet && !a.json {
		fmt.Fprintf(a.err, format+"\n", args...)
	}
}

// warn writes a warning to stderr, even with --quiet: it tells of something that will not do what was meant.
func (a *app) warn(detail, hint string) {
	fmt.Fprintf(a.err, "p2pnode: warning: %s\n", detail)
	if hint != "" {
		fmt.Fprintf(a.err, "p2pnode: hint: %s\n", a.forSameNode(hint))
	}
}

// terminal reports whether stdout is one, so that a person reads along.
func (a *app) terminal() bool { return isTerminal(a.out) && os.Getenv("TERM") != "dumb" }

// colors reports whether tables may be coloured: https://no-color.org.
func (a *app) colors() bool { return a.terminal() && !a.noColor && os.Getenv("NO_COLOR") == "" }

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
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

// nonEmpty is a flag that says which node, topic or owner is meant. An empty one would mean another, and is most likely that of a
// script whose variable is not set: it is refused.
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

// duration is a flag of a duration above zero that insists on a unit.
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
