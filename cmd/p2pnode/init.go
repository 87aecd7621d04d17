package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/spf13/cobra"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/node"
)

func (a *app) initCommand() *cobra.Command {
	var force, newIdentity bool
	var profile string
	c := &cobra.Command{
		Use:   "init",
		Short: "Create a configuration file and an identity",
		Long: `Create a configuration file and an identity key. This step is optional, because 'p2pnode run' creates what it needs. Use it to
review the configuration before the first start.

An existing identity is never overwritten: --new-identity renames it to a backup, and --force also the configuration file. Use
--new-identity on a copy of a machine. If the command fails, it restores the previous files.

With the deb or the rpm installed, 'sudo p2pnode init' creates the identity of the system service, and keeps its configuration file.`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			p := firstOf(profile, node.ProfileLAN)
			if def := node.DefaultConfig(p); def.Validate() != nil {
				return usageError("--profile %q: must be local, lan or wan", profile)
			}
			if newIdentity && (force || profile != "") {
				return usageError("--new-identity keeps the configuration, so it cannot be combined with --force or --profile")
			}
			config := firstOf(a.config, os.Getenv(config.EnvConfig))
			service, installed := servicePaths()
			forService := installed && firstOf(config, service.Config) == service.Config
			a.ownsFiles = !forService
			paths, err := a.paths()
			if err != nil {
				return err
			}
			if forService && paths.Data == service.Data {
				return a.initService(service, profile, force || newIdentity)
			}
			a.warnIfNotService()
			paths.Config = firstOf(config, paths.Config)
			return a.makeHome(paths, initOptions{profile: p, newConfig: force, newIdentity: force || newIdentity})
		},
	}
	c.Flags().BoolVar(&force, "force", false, "back up the existing configuration and identity, and create new ones")
	c.Flags().BoolVar(&newIdentity, "new-identity", false, "back up the existing identity and create a new one, but keep the configuration")
	c.Flags().StringVar(&profile, "profile", "", "set of defaults: lan, wan or local (default lan)")
	c.Flags().Var((*nonEmpty)(&a.config), "config", "file to write the configuration to")
	return c
}

// initService creates the identity of the system service, as the service's user.
func (a *app) initService(service node.Paths, profile string, newIdentity bool) error {
	if profile != "" {
		return usageError("--profile: set the profile of the system service in %s, or create another node with --home", service.Config)
	}
	if err := becomeOwner(service.Data); err != nil {
		return node.NewError(node.CodeStoreUnreadable, err, fmt.Sprintf("cannot act as the owner of %s: %v", service.Data, err),
			"start the service instead, which creates its identity")
	}
	a.home = service.Data
	return a.makeHome(service, initOptions{newIdentity: newIdentity, service: true})
}

type initOptions struct {
	profile                string
	newConfig, newIdentity bool // move the existing file aside
	service                bool // the node is the system service, whose configuration file belongs to the package
}

func (a *app) makeHome(paths node.Paths, o initOptions) (err error) {
	// Lock the directory so that no node uses the identity while it is being moved.
	release, err := node.LockDir(paths.Data, node.LockInfo{PID: os.Getpid(), Started: time.Now()})
	if err != nil {
		return err
	}
	defer release()
	var made, moved []string
	defer func() {
		if err != nil {
			a.undo(made, moved)
		}
	}()
	if o.newConfig {
		if moved, err = moveAside(paths.Config, time.Now()); err != nil {
			return err
		}
	}
	var madeConfig bool
	if !o.service {
		if madeConfig, err = writeNew(paths.Config, config.FreshFile(o.profile)); err != nil {
			return err
		}
	}
	if madeConfig {
		made = append(made, paths.Config)
	}
	if service, _ := servicePaths(); madeConfig && paths.Config == service.Config {
		if err := shareWithGroupOf(service.Data, paths.Config); err != nil {
			return node.NewError(node.CodeStoreUnreadable, err, fmt.Sprintf("cannot let the service read its configuration: %v", err), "")
		}
	}
	cfg, err := a.loadConfig(paths.Config, nil)
	if err != nil {
		return err
	}
	file := cfg.IdentityPath()
	if o.newIdentity {
		more, err := moveAside(file, time.Now())
		if err != nil {
			return err
		}
		moved = append(moved, more...)
	}
	madeKey := true
	key, err := node.MakeIdentity(file)
	if errors.Is(err, fs.ErrExist) && (madeConfig || o.service) {
		madeKey = false // a node has run here before
		key, err = node.LoadIdentity(file)
	}
	if err != nil {
		return err
	}
	if madeKey {
		made = append(made, file)
	}
	id, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return fmt.Errorf("peer id: %w", err)
	}
	if madeKey {
		if err := node.MakeStore(paths.Data, id); err != nil {
			return err
		}
	}
	next := a.next("run")
	if o.service {
		next = "sudo systemctl enable --now p2pnode"
	}
	return a.showHome(next, newHome{
		ID: id.String(), Config: paths.Config, Identity: file,
		MadeConfig: madeConfig, MadeIdentity: madeKey, Moved: orEmpty(moved),
	})
}

// newHome is the --json output of init.
type newHome struct {
	ID           string   `json:"id"`
	Config       string   `json:"config"`
	Identity     string   `json:"identity"`
	MadeConfig   bool     `json:"made_config"` // false if an existing file was kept
	MadeIdentity bool     `json:"made_identity"`
	Moved        []string `json:"moved"` // new names of the files that were moved aside
}

func (a *app) showHome(next string, h newHome) error {
	switch {
	case a.json:
		return a.writeJSON(h)
	case a.quiet:
		a.printf("%s\n", h.ID)
		return nil
	}
	did := map[bool]string{true: "made", false: "kept"}
	for _, name := range h.Moved {
		a.printf("moved the existing file to %s\n", name)
	}
	a.printf("%s %s\n", did[h.MadeConfig], h.Config)
	a.printf("%s %s (ed25519, mode 0600)\n", did[h.MadeIdentity], h.Identity)
	a.printf("peer id %s\nnext: %s\n", h.ID, next)
	return nil
}

// undo removes the files that init has created, and restores those that moveAside has renamed.
func (a *app) undo(made, moved []string) {
	var left error
	for _, file := range made {
		left = errors.Join(left, os.Remove(file))
	}
	for _, backup := range moved {
		left = errors.Join(left, os.Rename(backup, backup[:strings.LastIndex(backup, backupMark)]))
	}
	if left != nil {
		a.warn("could not restore the previous files: "+left.Error(), "")
	}
}

const backupMark = ".bak-"

// moveAside renames a file to FILE.bak-TIME and returns the new name, or nil if the file does not exist.
func moveAside(file string, now time.Time) ([]string, error) {
	backup := file + backupMark + now.UTC().Format("20060102T150405Z")
	if _, err := os.Lstat(backup); err == nil {
		return nil, node.NewError(node.CodeKeyExists, fs.ErrExist, backup+" exists already", " already exists")
	}
	switch err := os.Rename(file, backup); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, node.NewError(node.CodeKeyUnreadable, err, err.Error(), "")
	}
	return []string{backup}, nil
}

// writeNew atomically creates file unless it exists, and reports whether it did. Only the owner can read it, because users
// add invites and passwords to it.
func writeNew(file, text string) (bool, error) {
	fail := func(err error) (bool, error) {
		return false, node.NewError(node.CodeStoreUnreadable, err, fmt.Sprintf("cannot write the configuration: %v", err), "choose another directory with --home")
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return fail(err)
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	if err != nil {
		return fail(err)
	}
	_, err = f.WriteString(text)
	if closed := f.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return fail(errors.Join(err, os.Remove(file)))
	}
	return true, nil
}
