package main

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/api"
)

func (a *app) debugCommand() *cobra.Command {
	var file string
	c := &cobra.Command{
		Use:   "bundle",
		Short: "Write an archive of diagnostics for a bug report",
		Long: `Write a .tar.gz archive with the node's version, settings, status, health checks, members, peers, handlers, voters, metrics,
recent log, and goroutine and heap profiles.

The archive contains no private keys, API tokens, state values, event or job payloads, or arguments and output of programs. It
does contain peer IDs, IP addresses, paths, tags, and the names of nodes, topics and jobs, so read it before you publish it.

Parts that cannot be collected within --timeout are listed in errors.txt. If no node is running, the archive holds the version, the
configured settings and the names and sizes of the node's files.`,
		Example: `  p2pnode debug bundle
  p2pnode debug bundle -o - | tar -tz`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if file == "-" && (a.json || isTerminal(a.out)) {
				return usageError("-o - writes a binary archive to standard output: redirect it, and do not use --json")
			}
			now := time.Now()
			name := "p2pnode-debug-" + now.UTC().Format("20060102-150405")
			b := a.collectBundle(c.Context())
			if err := c.Context().Err(); err != nil {
				return err
			}
			write := func(out io.Writer) error { return b.write(out, name, now) }
			if file == "-" {
				return write(a.out)
			}
			file := firstOf(file, name+".tar.gz")
			if err := replaceFile(file, write); err != nil {
				return err
			}
			return a.showBundle(file, b)
		},
	}
	c.Flags().VarP((*nonEmpty)(&file), "output", "o", "file to write, with mode 0600, or - for standard output (default: p2pnode-debug-TIME.tar.gz)")
	return parent("debug", "Collect diagnostics", c)
}

func (a *app) showBundle(file string, b *bundle) error {
	files := slices.Sorted(maps.Keys(b.files))
	switch {
	case a.json:
		return a.writeJSON(struct {
			Schema string   `json:"schema"`
			File   string   `json:"file"`
			Files  []string `json:"files"`
			Errors []string `json:"errors"`
		}{"p2pnode.bundle/v1", file, files, orEmpty(b.faults)})
	case a.quiet:
		a.printf("%s\n", plain(file))
	default:
		a.printf("wrote %s (%s)\n", plain(file), count(len(files), "file"))
	}
	for _, fault := range b.faults {
		a.warn("not collected: "+plain(fault), "")
	}
	return nil
}

// bundle is the content of a debug bundle. add is safe for concurrent use.
type bundle struct {
	mu     sync.Mutex
	files  map[string][]byte
	faults []string
}

// add stores content as a file, or records err instead. Bytes are stored as they are, and other values as JSON.
func (b *bundle) add(name string, content any, err error) {
	data, raw := content.([]byte)
	if !raw && err == nil {
		data, err = json.MarshalIndent(content, "", "  ")
		data = append(data, '\n')
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.faults = append(b.faults, name+": "+err.Error())
		return
	}
	b.files[name] = data
}

// write writes the files into the directory dir of a gzipped tar archive.
func (b *bundle) write(out io.Writer, dir string, now time.Time) error {
	zipped := gzip.NewWriter(out)
	archive := tar.NewWriter(zipped)
	for _, name := range slices.Sorted(maps.Keys(b.files)) {
		data := b.files[name]
		if err := archive.WriteHeader(&tar.Header{Name: dir + "/" + name, Mode: 0o600, Size: int64(len(data)), ModTime: now.Truncate(time.Second)}); err != nil {
			return err
		}
		if _, err := archive.Write(data); err != nil {
			return err
		}
	}
	return cmp.Or(archive.Close(), zipped.Close())
}

// collectBundle gathers what it can. It never reads the state or the content of a file in the data directory.
func (a *app) collectBundle(ctx context.Context) *bundle {
	b := &bundle{files: map[string][]byte{}}
	b.add("command.json", readVersion(), nil)
	err := a.ask(ctx, func(ctx context.Context, c *api.Client) error {
		version, err := c.Version(ctx)
		if err == nil {
			b.add("version.json", version, nil)
			b.addNode(ctx, c)
		}
		return err
	})
	if err != nil {
		b.add("the running node", nil, explain(err, a))
	}
	if a.namedAPI() == "" { // otherwise the local files may be those of another node
		a.addLocal(b)
	}
	if slices.Sort(b.faults); len(b.faults) > 0 {
		b.add("errors.txt", []byte(strings.Join(b.faults, "\n")+"\n"), nil)
	}
	return b
}

// addNode asks the node for all parts at once, so that one that hangs does not use up the time of the others.
func (b *bundle) addNode(ctx context.Context, c *api.Client) {
	var all sync.WaitGroup
	defer all.Wait()
	for name, get := range map[string]func() (any, error){
		"node.json":      func() (any, error) { return c.Node(ctx) },
		"status.json":    func() (any, error) { return c.Status(ctx) },
		"members.json":   func() (any, error) { return c.Members(ctx, api.MemberFilter{}) },
		"peers.json":     func() (any, error) { return c.Peers(ctx) },
		"consensus.json": func() (any, error) { return c.Consensus(ctx) },
		"metrics.txt":    func() (any, error) { return c.Metrics(ctx) },
		"health.json": func() (any, error) {
			h, err := c.Health(ctx)
			for i := range h.Checks {
				h.Checks[i].Lines = nil // they can name keys
			}
			return h, err
		},
		"handlers.json": func() (any, error) {
			handlers, err := c.Handlers(ctx)
			for i := range handlers {
				handlers[i].LastError = "" // it quotes the program's output
			}
			return handlers, err
		},
	} {
		all.Go(func() {
			content, err := get()
			if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != node.CodeNoVoters {
				b.add(name, content, err)
			}
		})
	}
	d, err := c.Diagnostics(ctx)
	if err == nil && len(d.Settings) == 0 {
		b.add("settings.json", nil, errors.New("the settings need a token with the scope admin"))
	} else {
		b.add("settings.json", d.Settings, err)
	}
	b.add("log.json", d.Log, err)
	b.add("goroutines.txt", []byte(d.Goroutines), err)
	b.add("heap.pprof", d.Heap, err)
}

// addLocal adds the listing of the data directory and, if the node did not report its settings, the configured ones.
func (a *app) addLocal(b *bundle) {
	if b.files["settings.json"] == nil {
		cfg, err := a.loadConfig("", nil)
		if err != nil { // the error may quote the file
			err = errors.New("the configuration is invalid; see 'p2pnode config check'")
		}
		b.add("configured.json", publicSettings(cfg), err)
	}
	paths, err := a.paths()
	if err != nil {
		b.add("files.txt", nil, err)
		return
	}
	entries, err := os.ReadDir(paths.Data)
	var listing []byte
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			listing = fmt.Appendf(listing, "%s %12d %s %s\n", info.Mode(), info.Size(), info.ModTime().UTC().Format(time.RFC3339), plain(e.Name()))
		}
	}
	b.add("files.txt", listing, err)
}

// publicSettings returns all settings as TOML values. It cuts the arguments off commands, because they may hold secrets.
func publicSettings(cfg node.Config) map[string]string {
	all := map[string]string{}
	add := func(prefix string, table reflect.Value, settings []config.Setting) {
		for _, s := range settings {
			v := config.ValueOf(table, s.Key)
			switch {
			case strings.HasSuffix(s.Key, "command"):
				v = v.Slice(0, min(1, v.Len()))
			case s.Key == "check_http", prefix != "" && (s.Key == "tags" || s.Key == "meta"): // those of a service can hold credentials
				continue
			}
			all[prefix+s.Key] = s.Shown(v)
		}
	}
	add("", reflect.ValueOf(cfg), config.Settings())
	for _, key := range config.TableLists {
		for i, table := range config.ValueOf(reflect.ValueOf(cfg), key).Seq2() {
			add(fmt.Sprintf("%s[%d].", key, i.Int()+1), table, config.TableSettings(key, ""))
		}
	}
	return all
}
