// Package config reads a node's settings from config.toml, the environment and flags. node.Config declares the settings.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/go-viper/mapstructure/v2"
	"github.com/knadh/koanf/providers/env/v2"
	"github.com/knadh/koanf/providers/posflag"
	"github.com/knadh/koanf/providers/structs"
	"github.com/knadh/koanf/v2"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/cmd/p2pnode/internal/display"
	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
)

const (
	TOMLTag   = "toml"
	EnvPrefix = "P2PNODE_"
	inviteKey = "network.invite"
	APIOff    = "off"
)

// tickets are the settings that choose a network by one text, with the short names of their environment variables.
var tickets = map[string]string{inviteKey: "P2PNODE_INVITE", "network.link": "P2PNODE_LINK"}

// The environment variables that are not settings.
const (
	EnvHome      = "P2PNODE_HOME"
	EnvConfig    = "P2PNODE_CONFIG"
	EnvAPI       = "P2PNODE_API"
	EnvTokenFile = "P2PNODE_TOKEN_FILE"
	EnvLockName  = "P2PNODE_LOCK_NAME" // this one and the next are set by lock run for its command
	EnvLockToken = "P2PNODE_LOCK_TOKEN"
)

// These help to recognize an invite where it does not belong.
const (
	InvitePrefix = "p2pinv1_"
	InviteHint   = "to join with an invite, run 'p2pnode run --invite @FILE', or set P2PNODE_INVITE"
)

// SecretPattern matches an invite, a token of the API, the secret in an address, and a link, which may hold that secret too. Its
// group is the prefix.
var SecretPattern = regexp.MustCompile(`(?i)(p2pinv1_|p2papi_|p2psec1_|p2plink1_)[\w-]{8,}`)

// IsInvite reports whether arg contains an invite.
func IsInvite(arg string) bool { return strings.Contains(strings.ToLower(arg), InvitePrefix) }

// Setting is one key of config.toml.
type Setting struct {
	Key  string // section.key, or the key alone outside of sections
	Type reflect.Type
	Tag  reflect.StructTag // its declaration; see node.Config
}

// Env is the environment variable that sets it.
func (s Setting) Env() string {
	return EnvPrefix + strings.ToUpper(strings.ReplaceAll(s.Key, ".", "_"))
}

// help describes the setting and its allowed values in one line.
func (s Setting) help() string {
	if allowed := s.Allowed(); allowed != "" && s.Type.Kind() != reflect.Slice {
		return s.Tag.Get("help") + ": " + allowed
	}
	return s.Tag.Get("help")
}

// Allowed returns the choices or the range of the setting, or "" if it declares neither.
func (s Setting) Allowed() string {
	if s.Type.Kind() == reflect.Slice && s.Tag.Get("range") != "" {
		return s.Tag.Get("range") + " values"
	}
	return strings.TrimSpace(strings.ReplaceAll(s.Tag.Get("choices"), ",", ", ") + s.Tag.Get("range") + " " + s.Tag.Get("unit"))
}

// Reloadable reports whether a running node can apply a change of s.
func (s Setting) Reloadable() bool { return s.Tag.Get("reload") != "" }

// Settings returns the keys that a flag or a variable can set, in the order of node.Config.
func Settings() []Setting {
	return slices.DeleteFunc(SettingsAndTables(), func(s Setting) bool { return isTableList(s.Type) })
}

// SettingsAndTables is like Settings, but includes the arrays of tables.
func SettingsAndTables() []Setting { return settingsOf("", reflect.TypeFor[node.Config]()) }

func settingsOf(prefix string, t reflect.Type) []Setting {
	var all []Setting
	for f := range t.Fields() {
		switch key := f.Tag.Get(TOMLTag); {
		case key == "-":
		case f.Type.Kind() == reflect.Struct:
			all = append(all, settingsOf(prefix+key+".", f.Type)...)
		default:
			all = append(all, Setting{prefix + key, f.Type, f.Tag})
		}
	}
	return all
}

// AddFlags adds the flags that are settings. Without a flag the setting comes from elsewhere, so none has a default here.
func AddFlags(f *pflag.FlagSet) {
	for _, s := range Settings() {
		name, help := s.Tag.Get("flag"), s.help()
		if value := s.Tag.Get("default"); value != "" && s.Tag.Get(node.ProfileLocal)+s.Tag.Get(node.ProfileWAN) == "" {
			help += " (default " + value + ")"
		}
		switch kind := s.Type.Kind(); {
		case name == "":
		case tickets[s.Key] != "":
			f.Var(new(ticketFlag), name, help)
		case kind == reflect.Slice:
			f.StringArray(name, nil, help+"; repeatable, replaces "+s.Key)
		case kind == reflect.Map:
			f.Var(TagFlag{}, name, help+"; repeatable, replaces "+s.Key)
		case kind == reflect.Bool:
			f.Bool(name, false, help)
		default:
			f.String(name, "", help)
		}
	}
}

// Layers holds the settings by their source. Flags override the environment, which overrides the file and then the profile.
type Layers struct {
	file   *koanf.Koanf
	env    *koanf.Koanf
	flags  *koanf.Koanf
	name   string // of the file; "" when there is none
	text   []byte // of it
	chosen string // profile
}

// Sources are the inputs of Load, besides the environment.
type Sources struct {
	Paths   node.Paths
	File    string         // the value of --config, or ""
	Flags   *pflag.FlagSet // of the command; see AddFlags
	Testnet *pflag.FlagSet // those that a testnet passes to its node
	Verbose bool
	Warn    func(message string)
}

// Load returns the validated configuration, and the source of each setting. A list replaces one from a weaker source.
func Load(from Sources) (_ node.Config, _ Layers, err error) {
	paths, flags := from.Paths, from.Flags
	l := Layers{file: koanf.New("."), env: koanf.New("."), flags: koanf.New("."), chosen: node.ProfileLAN}
	if l.name, l.text, err = readConfigFile(from.File, paths); err != nil {
		return node.Config{}, l, err
	}
	fromFile, err := ReadTOML(l.name, l.text)
	if err != nil {
		return node.Config{}, l, err
	}
	fromEnv, err := environment(os.Environ(), from.Warn)
	if err != nil {
		return node.Config{}, l, err
	}
	all, told := koanf.New("."), koanf.New(".")
	err = cmp.Or(l.file.Load(fromFile, nil), l.env.Load(fromEnv, nil),
		l.flags.Load(posflag.ProviderWithFlag(from.Testnet, ".", nil, configFlag), nil),
		l.flags.Load(posflag.ProviderWithFlag(flags, ".", nil, configFlag), nil),
		told.Merge(l.file), told.Merge(l.env), told.Merge(l.flags))
	if told.Exists("profile") {
		l.chosen = told.String("profile")
	}
	if err == nil {
		err = cmp.Or(all.Load(structs.Provider(node.DefaultConfig(l.chosen), TOMLTag), nil), all.Merge(told))
	}
	var cfg node.Config
	if err == nil {
		err = all.UnmarshalWithConf("", &cfg, koanf.UnmarshalConf{Tag: TOMLTag, DecoderConfig: &mapstructure.DecoderConfig{}})
	}
	if err != nil {
		return node.Config{}, l, fmt.Errorf("read configuration: %w", err)
	}
	for _, key := range peerLists {
		if slices.ContainsFunc(told.Strings(key), IsInvite) { // it could pass for a host name, and be logged and looked up
			return node.Config{}, l, node.NewError(node.CodeBadConfig, nil, key+": an invite is not an address", InviteHint)
		}
	}
	cfg.DataDir = paths.Data
	for _, s := range Settings() {
		if told.Exists(s.Key) {
			cfg.Explicit = append(cfg.Explicit, s.Key)
		}
	}
	if file, isFile := strings.CutPrefix(cfg.Network.Secret, "@"); isFile && l.isFromFile(secretKey) && !filepath.IsAbs(file) {
		cfg.Network.Secret = "@" + filepath.Join(filepath.Dir(l.name), file)
	}
	cfg = cfg.Effective()
	if cfg.API.Listen == "unix:" {
		cfg.API.Listen += paths.Socket
		if err := paths.CheckSocket(); err != nil {
			return node.Config{}, l, err
		}
	} else if path, ok := strings.CutPrefix(cfg.API.Listen, "unix:"); ok && path != "//" { // commands look for it from other directories
		path, err := filepath.Abs(strings.TrimPrefix(path, "//"))
		if err != nil {
			return node.Config{}, l, fmt.Errorf("api.listen: %w", err)
		}
		cfg.API.Listen = "unix:" + path
	}
	if from.Verbose && !flags.Changed("log-level") {
		cfg.Log.Level = "debug"
	}
	return cfg, l, cfg.Validate()
}

// maxConfigFile limits config.toml, in bytes. A guess: a thousand times the file that init writes.
const maxConfigFile = 8 << 20

// readConfigFile reads the file that the flag or P2PNODE_CONFIG names, or else the one in the default location, if it exists.
func readConfigFile(file string, paths node.Paths) (name string, text []byte, err error) {
	named := cmp.Or(file, os.Getenv(EnvConfig))
	name = cmp.Or(named, paths.Config)
	text, err = input.ReadFile(name, maxConfigFile)
	switch {
	case errors.Is(err, fs.ErrNotExist) && named == "":
		return "", nil, nil
	case err != nil:
		return name, nil, node.NewError(node.CodeBadConfig, err, fmt.Sprintf("configuration: %v", err), "")
	}
	return name, text, nil
}

// configFlag gives koanf the value of a flag that is a setting.
func configFlag(f *pflag.Flag) (string, any) {
	all := Settings()
	i := slices.IndexFunc(all, func(s Setting) bool { return s.Tag.Get("flag") == f.Name })
	if i < 0 || !f.Changed || tickets[all[i].Key] != "" && f.Value.String() == "" {
		return "", nil
	}
	key, texts := all[i].Key, []string{f.Value.String()}
	switch v := f.Value.(type) {
	case TagFlag:
		return key, map[string]string(v)
	case pflag.SliceValue:
		texts = v.GetSlice()
	}
	value, err := all[i].Parse(texts...)
	if err != nil {
		return key, texts[0] // decoding it into the setting reports the error
	}
	return key, value
}

// environment reads the settings among the environment variables. It warns of unknown ones, since a
// misspelt name would otherwise go unnoticed.
func environment(environ []string, warn func(string)) (koanf.Provider, error) {
	known := map[string]Setting{}
	names := []string{EnvHome, EnvConfig, EnvAPI, EnvTokenFile}
	for _, s := range Settings() {
		known[s.Env()] = s
		names = append(names, s.Env())
		if short := tickets[s.Key]; short != "" {
			known[short], names = s, append(names, short)
		}
	}
	others := append(slices.Clone(names), "P2PNODE_TESTNET_DIR", "P2PNODE_EVENT", "P2PNODE_KEY", "P2PNODE_VERSION", "P2PNODE_OWNER",
		EnvLockName, EnvLockToken)
	others = append(others, handlerVariables()...)
	var faults []node.Fault
	provider := env.Provider(".", env.Opt{
		Prefix:      EnvPrefix,
		EnvironFunc: func() []string { return environ },
		TransformFunc: func(name, text string) (string, any) {
			s, ok := known[name]
			switch {
			case !ok && !slices.Contains(others, name):
				warn(fmt.Sprintf("unknown environment variable %s%s", display.Plain(name), display.DidYouMean(name, names)))
				return "", nil
			case !ok || text == "" || tickets[s.Key] != "" && strings.TrimSpace(text) == "":
				return "", nil
			}
			value, err := s.Parse(strings.TrimRight(text, "\r\n")) // an env file may have CRLF line ends
			if err != nil {
				faults = append(faults, node.Fault{Field: name, Value: strconv.Quote(text), Want: err.Error()})
			}
			return s.Key, value
		},
	})
	read, err := provider.Read()
	if err != nil {
		return nil, err
	}
	if len(faults) > 0 {
		slices.SortFunc(faults, func(x, y node.Fault) int { return strings.Compare(x.Field, y.Field) })
		cause := &node.ConfigError{Faults: faults}
		return nil, node.NewError(node.CodeBadConfig, cause, cause.Error(), "")
	}
	return tree(read), nil
}

// tree is a koanf.Provider of settings that were read already.
type tree map[string]any

func (t tree) Read() (map[string]any, error) { return t, nil }

func (tree) ReadBytes() ([]byte, error) { return nil, errors.New("this provider supports only Read") }
