package main

import (
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// release is the version of this tree. packaging/release.sh reads it here, and overrides it through the linker.
var release = "0.10.0"

// The versions of the protocol and the data format that this program uses.
const (
	protocolVersion = 1
	dataFormat      = 1
)

type protocolRange struct {
	Speaks int `json:"speaks"`
	Min    int `json:"min"`
	Max    int `json:"max"`
}

type versionInfo struct {
	Version    string        `json:"version"`
	Commit     string        `json:"commit"`
	Date       string        `json:"date"`
	Go         string        `json:"go"`
	Protocol   protocolRange `json:"protocol"`
	DataFormat int           `json:"data_format"`
}

// readVersion reports what this program was built from.
func readVersion() versionInfo {
	info, _ := debug.ReadBuildInfo()
	return versionOf(info)
}

// versionOf returns the version of a program with the given build information, which may be nil.
func versionOf(info *debug.BuildInfo) versionInfo {
	v := versionInfo{
		Version:    release,
		Go:         runtime.Version(),
		Protocol:   protocolRange{Speaks: protocolVersion, Min: protocolVersion, Max: protocolVersion},
		DataFormat: dataFormat,
	}
	if info == nil {
		return v
	}
	// Only a downloaded module has a checksum, as after 'go install PACKAGE@VERSION'. In a checkout, Go makes up a version.
	if info.Main.Sum != "" {
		v.Version = strings.TrimPrefix(info.Main.Version, "v")
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Commit = s.Value
		case "vcs.time":
			v.Date = s.Value
		}
	}
	return v
}

func (v versionInfo) String() string {
	name := v.Version
	if name[0] >= '0' && name[0] <= '9' {
		name = "v" + name
	}
	return "p2pnode " + name + " (" + runtime.GOOS + "/" + runtime.GOARCH + ", " + v.Go + ", protocol 1)"
}

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Show the program version",
		Args:  exactArgs(),
		RunE:  func(*cobra.Command, []string) error { return a.showVersion() },
	}
}

func (a *app) showVersion() error {
	v := readVersion()
	switch {
	case a.json:
		return a.writeJSON(v)
	case a.quiet:
		a.printf("%s\n", v.Version)
	default:
		a.printf("%s\n", v)
	}
	return nil
}
