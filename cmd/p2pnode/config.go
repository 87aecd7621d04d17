package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/go-viper/mapstructure/v2"
	"github.com/knadh/koanf/providers/env/v2"
	"github.com/knadh/koanf/providers/posflag"
	"github.com/knadh/koanf/providers/structs"
	"github.com/knadh/koanf/v2"
	"github.com/spf13/pflag"

	"github.com/p2pnode/p2pnode/node"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/testnet"
)

const (
	tomlTag   = "toml"
	envPrefix = "P2PNODE_"
	envInvite = "P2PNODE_INVITE" // short for P2PNODE_NETWORK_INVITE
	inviteKey = "network.invite"
	apiOff    = "off"
)

// setting is one key of config.toml.
type setting struct {
	key string // section.key, or the key alone outside of sections
	typ reflect.Type
	tag reflect.StructTag // its declaration; see node.Config
}

// env is the environment variable that sets it.
func (s setting) env() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(s.key, ".", "_"))
}

// help describes the setting and its allowed values in one line.
func (s setting) help() string {
	if allowed := s.allowed(); allowed != "" && s.typ.Kind() != reflect.Slice {
		return s.tag.Get("help") + ": " + allowed
	}
	return s.tag.Get("help")
}

// allowed returns the choices or the range of the setting, or "" if it declares neither.
func (s setting) allowed() string {
	if s.typ.Kind() == reflect.Slice && s.tag.Get("range") != "" {
		return s.tag.Get("range") + " values"
	}
	return strings.TrimSpace(strings.ReplaceAll(s.tag.Get("choices"), ",", ", ") + s.tag.Get("range") + " " + s.tag.Get("unit"))
}

// settings returns the keys that a flag or a variable can set, in the order of node.Config.
func settings() []setting {
	return slices.DeleteFunc(settingsAndTables(), func(s setting) bool { return isTableList(s.typ) })
}

// settingsAndTables is like settings, but includes the arrays of tables.
func settingsAndTables() []setting { return settingsOf("", reflect.TypeFor[node.Config]()) }

func settingsOf(prefix string, t reflect.Type) []setting {
	var all []setting
	for i := range t.NumField() {
		f := t.Field(i)
		switch key := f.Tag.Get(tomlTag); {
		case key == "-":
		case f.Type.Kind() == reflect.Struct:
			all = append(all, settingsOf(prefix+key+".", f.Type)...)
		default:
			all = append(all, setting{prefix + key, f.Type, f.Tag})
		}
	}
	return all
}

// addConfigFlags adds the flags that are settings. Without a flag the setting comes from elsewhere, so none has a default here.
func addConfigFlags(f *pflag.FlagSet) {
	for _, s := range settings() {
		name, help := s.tag.Get("flag"), s.help()
		if value := s.tag.Get("default"); value != "" && s.tag.Get(node.ProfileLocal)+s.tag.Get(node.ProfileWAN) == "" {
			help += " (default " + value + ")"
		}
		switch kind := s.typ.Kind(); {
		case name == "":
		case kind == reflect.Slice:
			f.StringArray(name, nil, help+"; repeatable, replaces "+s.key)
		case kind == reflect.Map:
			f.Var(tagFlag{}, name, help+"; repeatable, replaces "+s.key)
		case kind == reflect.Bool:
			f.Bool(name, false, help)
		default:
			f.String(name, "", help)
		}
	}
}

// loadConfig is the configuration of the node that the command line means: a flag counts before the environment, that
// before the file, and that before the profile. A list given by flag replaces one from elsewhere. file is what --config
// said, or ""; flags are those of run, nil for other commands.
func (a *app) loadConfig(file string, flags *pflag.FlagSet) (node.Config, error) {
	cfg, _, err := a.loadLayers(file, flags)
	return cfg, err
}

// layers are what was said of the settings, by where: later ones count before earlier ones.
type layers struct {
	file   *koanf.Koanf
	env    *koanf.Koanf
	flags  *koanf.Koanf
	name   string // of the file; "" when there is none
	text   []byte // of it
	chosen string // profile
}

// loadLayers is loadConfig, and says too where the settings come from.
func (a *app) loadLayers(file string, flags *pflag.FlagSet) (node.Config, layers, error) {
	if flags == nil {
		flags = pflag.NewFlagSet("", pflag.ContinueOnError)
	}
	paths, err := a.paths()
	if err != nil {
		return node.Config{}, layers{}, err
	}
	l := layers{file: koanf.New("."), env: koanf.New("."), flags: koanf.New("."), chosen: node.ProfileLAN}
	if l.name, l.text, err = readConfigFile(file, paths); err != nil {
		return node.Config{}, l, err
	}
	fromFile, err := readTOML(l.name, l.text)
	if err != nil {
		return node.Config{}, l, err
	}
	fromEnv, err := a.environment(os.Environ())
	if err != nil {
		return node.Config{}, l, err
	}
	fromTestnet, err := a.testnetFlags()
	if err != nil {
		return node.Config{}, l, err
	}
	all, told := koanf.New("."), koanf.New(".")
	err = cmp.Or(l.file.Load(fromFile, nil), l.env.Load(fromEnv, nil),
		l.flags.Load(posflag.ProviderWithFlag(fromTestnet, ".", nil, configFlag), nil),
		l.flags.Load(posflag.ProviderWithFlag(flags, ".", nil, configFlag), nil),
		told.Merge(l.file), told.Merge(l.env), told.Merge(l.flags))
	if told.Exists("profile") {
		l.chosen = told.String("profile")
	}
	if err == nil {
		err = cmp.Or(all.Load(structs.Provider(node.DefaultConfig(l.chosen), tomlTag), nil), all.Merge(told))
	}
	var cfg node.Config
	if err == nil {
		err = all.UnmarshalWithConf("", &cfg, koanf.UnmarshalConf{Tag: tomlTag, DecoderConfig: &mapstructure.DecoderConfig{}})
	}
	if err != nil {
		return node.Config{}, l, fmt.Errorf("read configuration: %w", err)
	}
	for _, key := range peerLists {
		if slices.ContainsFunc(told.Strings(key), isInvite) { // it could pass for a host name, and be logged and looked up
			return node.Config{}, l, node.NewError(node.CodeBadConfig, nil, key+": an invite is not an address", inviteHint)
		}
	}
	cfg.DataDir = paths.Data
	for _, s := range settings() {
		if told.Exists(s.key) {
			cfg.Explicit = append(cfg.Explicit, s.key)
		}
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
	if a.verbose && !flags.Changed("log-level") {
		cfg.Log.Level = "debug"
	}
	return cfg, l, cfg.Validate()
}

// testnetFlags returns the flags that the testnet passes to the node that --node names, or none without --node.
func (a *app) testnetFlags() (*pflag.FlagSet, error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	if a.node == "" {
		return flags, nil
	}
	args, err := testnet.RunFlags(testnet.Options{}, a.node)
	if err != nil {
		return nil, err
	}
	addConfigFlags(flags)
	return flags, flags.Parse(args)
}

// maxConfigFile limits config.toml, in bytes. A guess: a thousand times the file that init writes.
const maxConfigFile = 8 << 20

// readConfigFile reads the file that the flag or P2PNODE_CONFIG names, or else the one in the default location, if it exists.
func readConfigFile(file string, paths node.Paths) (name string, text []byte, err error) {
	named := firstOf(file, os.Getenv(envConfig))
	name = firstOf(named, paths.Config)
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
	all := settings()
	i := slices.IndexFunc(all, func(s setting) bool { return s.tag.Get("flag") == f.Name })
	if i < 0 || !f.Changed {
		return "", nil
	}
	key, texts := all[i].key, []string{f.Value.String()}
	switch v := f.Value.(type) {
	case tagFlag:
		return key, map[string]string(v)
	case pflag.SliceValue:
		texts = v.GetSlice()
	}
	value, err := all[i].parse(texts...)
	if err != nil {
		return key, texts[0] // decoding it into the setting reports the error
	}
	return key, value
}

// environment reads the settings among the environment variables. One that means nothing is warned of, since a
// misspelt name would else fail in silence.
func (a *app) environment(environ []string) (koanf.Provider, error) {
	known := map[string]setting{}
	names := []string{envHome, envConfig, envAPI, envTokenFile}
	for _, s := range settings() {
		known[s.env()] = s
		names = append(names, s.env())
		if s.key == inviteKey {
			known[envInvite], names = s, append(names, envInvite)
		}
	}
	others := append(slices.Clone(names), "P2PNODE_TESTNET_DIR", "P2PNODE_EVENT", "P2PNODE_KEY", "P2PNODE_VERSION", "P2PNODE_OWNER",
		envLockName, envLockToken)
	others = append(others, handlerVariables()...)
	var faults []node.Fault
	provider := env.Provider(".", env.Opt{
		Prefix:      envPrefix,
		EnvironFunc: func() []string { return environ },
		TransformFunc: func(name, text string) (string, any) {
			s, ok := known[name]
			switch {
			case !ok && !slices.Contains(others, name):
				a.warn(fmt.Sprintf("unknown environment variable %s%s", plain(name), didYouMean(name, names)), "")
				return "", nil
			case !ok || text == "":
				return "", nil
			}
			value, err := s.parse(strings.TrimRight(text, "\r\n")) // an env file may have CRLF line ends
			if err != nil {
				faults = append(faults, node.Fault{Field: name, Value: strconv.Quote(text), Want: err.Error()})
			}
			return s.key, value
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
