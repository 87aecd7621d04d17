package main

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/config"
	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
)

// introduction begins both the help and the overview.
const introduction = `p2pnode: set a key or submit work on any node, and every node gets it.

Start a testnet on this machine:
  p2pnode testnet up -n 5
Run a node, and join a network through the address of any member:
  p2pnode run --bootstrap /ip4/10.0.0.1/tcp/4747/p2p/PEER_ID
Write and watch keys:
  p2pnode --node n1 state set app/color teal
  p2pnode --node n5 state watch app/ --initial
Publish a topic of a private network, and subscribe with the printed link:
  p2pnode access publish prices
  p2pnode run --link LINK
Search a range of nonces for a block header, on all nodes:
  p2pnode --node n1 work submit --payload @header.hex \
    --range 2080000000:2090000000 --wait`

// overview is what the program prints without arguments.
const overview = introduction + `

Node      run  stop  reload  init  id  tags  topics  handlers
Status    status  health  events  wait
Network   ui  peers  members  ping  rtt  query  netcheck
Access    access invite|ls|grant|retire|revoke|forget|log  link
State     state set|get|del|ls|watch|history|revert|info|digest
Files     state apply|export|import|verify
Tokens    token create|ls|revoke
Backup    backup  restore
Events    broadcast send|watch|consumer
Services  service register|deregister|renew|ls|watch|maintenance
Rings     ring ls|join|get|status|watch|ready|leave
Consensus consensus status|add|remove|reset|recover
Locks     lock run|ls|check|break  leader
Work      work submit|ls|show|watch|results|retry|cancel|rm|mine
Workers   work workers|pause|refuse|resume
Gauges    agg set|get|ls|del
Testnet   testnet up|down|status|add|logs|exec
Faults    testnet kill|restart|pause|resume|partition|delay|loss|heal
Simulator sim run|sweep
Settings  config show|check  log level
Help      debug bundle  errors  version  completion

Run 'p2pnode COMMAND --help' for details.
`

// Groups of commands, in the order of the help.
const (
	groupMain    = "main"
	groupNode    = "node"
	groupNetwork = "network"
	groupData    = "data"
	groupHelp    = "help"
)

func (a *app) rootCommand() *cobra.Command {
	var version bool
	root := &cobra.Command{
		Use:           "p2pnode",
		Short:         "A peer-to-peer node with signed, replicated state and distributed work",
		Long:          introduction,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          knownSubcommand,
		RunE: func(*cobra.Command, []string) error {
			if version {
				a.command = "version"
				return a.showVersion()
			}
			a.printf("%s", overview)
			return nil
		},
	}
	root.AddGroup(
		&cobra.Group{ID: groupMain, Title: "Main commands:"},
		&cobra.Group{ID: groupNode, Title: "Operate a node:"},
		&cobra.Group{ID: groupNetwork, Title: "Inspect the network:"},
		&cobra.Group{ID: groupData, Title: "Build on the replicated state:"},
		&cobra.Group{ID: groupHelp, Title: "Help and tools:"},
	)
	root.SetHelpCommandGroupID(groupHelp)
	root.SetCompletionCommandGroupID(groupHelp)
	root.SetOut(a.out)
	root.SetErr(a.err)
	root.SetHelpFunc(a.printHelp)
	root.SetFlagErrorFunc(flagError)
	a.globalFlags(root.PersistentFlags())
	root.Flags().BoolVarP(&version, "version", "V", false, "show the program version")
	addGroup(root, groupMain,
		a.testnetCommand(), a.runCommand(), a.stateCommand(), a.accessCommand(), a.linkCommand(), a.workCommand())
	addGroup(root, groupNode,
		a.stopCommand(), a.reloadCommand(), a.initCommand(), a.idCommand(), withLs(a.tagsCommand()), a.topicsCommand(),
		a.statusCommand(), a.healthCommand(), a.eventsCommand(), a.waitCommand(), a.configCommand(), a.logCommand(),
		a.apiTokenCommand(), a.backupCommand(), a.restoreCommand())
	addGroup(root, groupNetwork,
		a.uiCommand(), a.peersCommand(), withLs(a.membersCommand()), a.pingCommand(), a.rttCommand(), a.queryCommand(),
		a.netcheckCommand())
	addGroup(root, groupData,
		a.aggCommand(), a.broadcastCommand(), withLs(a.handlersCommand()), a.serviceCommand(), a.ringCommand(),
		a.consensusCommand(), a.lockCommand(), a.leaderCommand())
	addGroup(root, groupHelp, a.simCommand(), a.debugCommand(), a.errorsCommand(), a.versionCommand())
	root.AddCommand(a.manCommand())
	checkCompletion(root)
	addSpellings(root)
	acceptTypedForms(root)
	a.recordCommand(root)
	return root
}

// checkCompletion has cobra's own command take its arguments as the others do.
func checkCompletion(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	completion, _, _ := root.Find([]string{"completion"}) // it is there now
	completion.Args, completion.RunE = knownSubcommand, showHelp
	for _, shell := range completion.Commands() {
		shell.Args = exactArgs()
	}
}

func showHelp(c *cobra.Command, _ []string) error { return c.Help() }

func addGroup(root *cobra.Command, group string, commands ...*cobra.Command) {
	for _, c := range commands {
		c.GroupID = group
		root.AddCommand(c)
	}
}

// parent is a command that only holds others.
func parent(use, short string, commands ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  knownSubcommand,
		RunE:  showHelp,
	}
	c.AddCommand(commands...)
	return c
}

// knownSubcommand refuses a word where a command was expected.
func knownSubcommand(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	if args[0] == "join" && !c.HasParent() && slices.ContainsFunc(args, config.IsInvite) {
		return node.NewError(node.CodeBadUsage, nil, `unknown command "join"`, config.InviteHint)
	}
	return usageError("unknown command %q%s", strings.TrimPrefix(c.CommandPath()+" ", "p2pnode ")+args[0], commandAdvice(c, args[0]))
}

var testnetNodeName = regexp.MustCompile(`^([a-z0-9-]+/)?n[0-9]+$`)

// commandAdvice is a suffix for the error that word is not a subcommand of c.
func commandAdvice(c *cobra.Command, word string) string {
	var names, nested []string
	for _, sub := range c.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if slices.Contains(sub.SuggestFor, word) {
			return display.Suggest(sub.Name())
		}
		names = append(names, sub.Name())
		if slices.ContainsFunc(sub.Commands(), func(c *cobra.Command) bool { return c.Name() == word || c.HasAlias(word) }) {
			nested = append(nested, sub.Name()+" "+word)
		}
	}
	switch misspelt := display.DidYouMean(word, names); {
	case len(nested) > 0:
		return display.Suggest(nested...)
	case !c.HasParent() && testnetNodeName.MatchString(word):
		return display.Suggest("--node " + word)
	case misspelt != "" || !c.HasParent():
		return misspelt
	}
	return "; the subcommands are " + strings.Join(names, ", ")
}

// exactArgs wants the arguments named, no more and no fewer.
func exactArgs(names ...string) cobra.PositionalArgs {
	return argsBetween(len(names), names...)
}

// argsBetween wants the first least of the arguments named and allows the others. A PEER may not be empty: it is what a script
// writes whose variable is not set.
func argsBetween(least int, names ...string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		empty := slices.Index(args, "")
		switch {
		case len(args) < least:
			return usageError("missing %s", strings.Join(names[len(args):least], " and "))
		case len(args) > len(names):
			return usageError("unexpected argument %q", args[len(names)])
		case empty >= 0 && names[empty] == "PEER":
			return usageError("PEER is empty")
		}
		return nil
	}
}

// flagError says what is wrong with a flag, with one suggestion for a misspelt one.
func flagError(c *cobra.Command, err error) error {
	var (
		unknown *pflag.NotExistError
		value   *pflag.InvalidValueError
		missing *pflag.ValueRequiredError
	)
	switch {
	case errors.As(err, &unknown):
		if short := unknown.GetSpecifiedShortnames(); short != "" {
			hint := ""
			if '0' <= short[0] && short[0] <= '9' {
				hint = "to pass a negative number as an argument, put -- before it and all flags before that"
			}
			return node.NewError(node.CodeBadUsage, nil, "unknown flag -"+unknown.GetSpecifiedName(), hint)
		}
		var names []string
		c.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, "--"+f.Name) })
		name := "--" + unknown.GetSpecifiedName()
		return usageError("unknown flag %s%s", name, display.DidYouMean(name, names))
	case errors.As(err, &value):
		return usageError("--%s %q: %v", value.GetFlag().Name, value.GetValue(), value.Unwrap())
	case errors.As(err, &missing):
		return usageError("--%s needs a value", missing.GetFlag().Name)
	default:
		return usageError("%v", err)
	}
}
