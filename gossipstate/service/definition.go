// This file holds the definition of an instance and its validation.

package service

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// MaxInstances is the number of instances that one node can offer (guess).
const MaxInstances = 16384

const (
	maxLabel = 63  // bytes of a DNS label
	maxHost  = 253 // bytes of a DNS name

	// The others are guesses.
	maxTags    = 64       // also pairs of Meta
	maxText    = 4 << 10  // bytes of Meta
	maxTagText = 32 << 10 // bytes of all tags; go-micro has one of about 400 for each method
	maxTarget  = 1 << 10  // bytes
	maxNote    = 256      // bytes of a check's output or a reason
	maxCount   = 100      // of Rise and Fall

	defaultInterval = 10 * time.Second
	defaultTimeout  = 5 * time.Second
	minPeriod       = 100 * time.Millisecond
	maxPeriod       = 24 * time.Hour
)

// Definition describes one instance that a node offers. It is also a table [[service]] of config.toml. Only Name is required.
type Definition struct {
	// Name is the name of the service: 1 to 63 characters of a-z, 0-9, '-' and '_', beginning and ending with a letter or digit.
	Name string `toml:"name"`
	// ID identifies the instance among those of its node, and has the syntax of a name. The default is Name.
	ID string `toml:"id"`
	// Port is from 1 to 65535, or 0 for none.
	Port int `toml:"port"`
	// Address is an IP address or a host name. The default is the node's address.
	Address string `toml:"address"`
	// DualStack lists the instance under both the IPv4 and the IPv6 address of its node. It excludes Address.
	DualStack bool `toml:"dual_stack"`
	// Tags are up to 64 texts, of 32 KiB in total.
	Tags []string `toml:"tags"`
	// Meta holds up to 64 pairs of text, of 4 KiB in total.
	Meta map[string]string `toml:"meta"`

	// CheckHTTP is a URL that must answer a GET with a status from 200 to 299. It excludes the other kinds of check.
	CheckHTTP string `toml:"check_http"`
	// CheckTCP is a HOST:PORT that must accept a connection.
	CheckTCP string `toml:"check_tcp"`
	// CheckCommand is a program with its arguments, which must exit with 0. Only a node's configuration can set it.
	CheckCommand []string `toml:"check_command"`
	// Interval is the time between two checks: 100ms to 24h, or 0 for 10s.
	Interval time.Duration `toml:"interval"`
	// Timeout is how long one check may take: 100ms to 24h, or 0 for 5s.
	Timeout time.Duration `toml:"timeout"`
	// Rise is the number of passes in a row that end a failure: 1 to 100, or 0 for 1.
	Rise int `toml:"rise"`
	// Fall is the number of failures in a row that make a passing instance fail: 1 to 100, or 0 for 2. The second check
	// follows the first failure within 1 s.
	Fall int `toml:"fall"`
	// WarnAfter, from 1 to 100, gives the check a Warning as a third result, as in Consul: for the HTTP status 429, and from this
	// many failures in a row until Fall is reached. With 0, the check only passes or fails.
	WarnAfter int `toml:"-"`

	// CheckTTL is the time within which the application must renew the check: 100ms to 24h.
	CheckTTL time.Duration `toml:"check_ttl"`

	// CheckHeaders are sent with CheckHTTP, and may include Host: up to 64, of 4 KiB in total.
	CheckHeaders map[string]string `toml:"check_headers"`
	// CheckServerName is the name that the server's certificate must have. The default is the host of CheckHTTP.
	CheckServerName string `toml:"check_server_name"`
	// CheckCAFile is the absolute path of a PEM file whose certificates replace the system's.
	CheckCAFile string `toml:"check_ca_file"`
	// CheckSkipVerify accepts any certificate.
	CheckSkipVerify bool `toml:"check_skip_verify"`

	// Checks are up to 16 further checks by HTTP, TCP or TTL, all of which must pass. Their names have the syntax of
	// Name. Of each value, only Meta and the fields of a check count.
	Checks map[string]Definition `toml:"-"`
}

// WithDefaults returns a deep copy of d in which the defaults of ID, Interval and Timeout are filled in.
func (d Definition) WithDefaults() Definition {
	d.ID = cmp.Or(d.ID, d.Name)
	d.Tags, d.Meta, d.CheckCommand = slices.Clone(d.Tags), maps.Clone(d.Meta), slices.Clone(d.CheckCommand)
	d.CheckHeaders = maps.Clone(d.CheckHeaders)
	d.Checks = maps.Clone(d.Checks)
	for name, c := range d.Checks {
		d.Checks[name] = c.WithDefaults()
	}
	if d.probes() {
		d.Interval, d.Timeout = cmp.Or(d.Interval, defaultInterval), cmp.Or(d.Timeout, defaultTimeout)
	}
	return d
}

// checks returns the kinds of check that d sets.
func (d Definition) checks() (kinds []string) {
	if d.CheckHTTP != "" {
		kinds = append(kinds, "http")
	}
	if d.CheckTCP != "" {
		kinds = append(kinds, "tcp")
	}
	if len(d.CheckCommand) > 0 {
		kinds = append(kinds, "command")
	}
	if d.CheckTTL != 0 {
		kinds = append(kinds, "ttl")
	}
	return kinds
}

// probes reports whether d has a check that the node runs.
func (d Definition) probes() bool { return len(d.checks()) > 0 && d.CheckTTL == 0 }

// FieldError reports an invalid field.
type FieldError struct {
	Field string // as in config.toml, such as check_http
	Value string // quoted if it is text
	Want  string // what is wrong with it
}

func (e *FieldError) Error() string { return fmt.Sprintf("%s %s: %s", e.Field, e.Value, e.Want) }

// expect returns a *FieldError if ok is false.
func expect(ok bool, field string, value any, want string) error {
	if ok {
		return nil
	}
	if text, isText := value.(string); isText {
		value = fmt.Sprintf("%.80q", text)
	}
	return &FieldError{field, fmt.Sprint(value), want}
}

// CheckName returns a *FieldError for field unless name is valid as the name of a service or the ID of an instance.
func CheckName(field, name string) error {
	return expect(isLabel(name) && name == strings.ToLower(name), field, name,
		"must be 1 to 63 characters of a-z, 0-9, '-' and '_', beginning and ending with a letter or digit")
}

// CheckReason returns a *FieldError unless reason is valid as the reason for maintenance.
func CheckReason(reason string) error { return checkNote("reason", reason) }

func checkNote(field, text string) error {
	return expect(len(text) <= maxNote && utf8.ValidString(text), field, text, "must be at most 256 bytes of UTF-8")
}

// Validate returns a *FieldError for the first invalid field.
func (d Definition) Validate() error {
	var meta []string
	for key, value := range d.Meta {
		meta = append(meta, key, value)
	}
	_, emptyKey := d.Meta[""]
	return cmp.Or(
		CheckName("name", d.Name),
		CheckName("id", cmp.Or(d.ID, d.Name)),
		expect(0 <= d.Port && d.Port <= 65535, "port", d.Port, "must be from 1 to 65535, or 0 for none"),
		expect(d.Address == "" || isHost(d.Address), "address", d.Address,
			"must be an IP address or a host name that clients can connect to, without a port; omit it to use the node's address"),
		expect(!d.DualStack || d.Address == "", "dual_stack", d.DualStack,
			"applies only to the node's addresses: remove this or the address"),
		expect(len(d.Tags) <= maxTags && fits(d.Tags, maxTagText) && !slices.Contains(d.Tags, ""),
			"tags", strings.Join(d.Tags, ","),
			"must be at most 64 tags, none of them empty, with 32 KiB of UTF-8 in total"),
		expect(len(d.Meta) <= maxTags && isText(meta) && !emptyKey, "meta", strings.Join(slices.Sorted(maps.Keys(d.Meta)), ","),
			"must be at most 64 pairs, none with an empty key, with 4 KiB of UTF-8 in total"),
		d.validateCheck(),
		d.validateTLS(),
		d.validateHeaders(),
		d.validateChecks(),
	)
}

func isText(all []string) bool { return fits(all, maxText) }

// fits reports whether all are UTF-8, with at most limit bytes in total.
func fits(all []string, limit int) bool {
	size := 0
	for _, s := range all {
		if size += len(s); size > limit || !utf8.ValidString(s) {
			return false
		}
	}
	return true
}

func isLabel(s string) bool {
	allowed := func(r rune) bool {
		return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '-' || r == '_'
	}
	return s != "" && len(s) <= maxLabel && strings.Trim(s, "-_") == s && strings.TrimFunc(s, allowed) == ""
}

func isHost(s string) bool {
	if ip, err := netip.ParseAddr(s); err == nil {
		return ip.Zone() == "" && !ip.Unmap().IsUnspecified() && !ip.IsMulticast()
	}
	labels := strings.Split(strings.TrimSuffix(s, "."), ".")
	mistypedIP := strings.Trim(labels[len(labels)-1], "0123456789") == ""
	return len(s) <= maxHost && !mistypedIP && !slices.ContainsFunc(labels, func(l string) bool { return !isLabel(l) })
}

func isHostPort(s string) bool {
	if addr, err := netip.ParseAddrPort(s); err == nil {
		return addr.Port() != 0 && len(s) <= maxHost
	}
	host, port, _ := strings.Cut(s, ":")
	return (host == "" || isHost(host)) && isPortText(port)
}

func isPortText(s string) bool {
	port, err := strconv.ParseUint(s, 10, 16)
	return err == nil && port > 0 && len(s) <= len("65535")
}

func isURL(s string) bool {
	u, err := url.Parse(s)
	return err == nil && len(s) <= maxTarget && utf8.ValidString(s) && (u.Scheme == "http" || u.Scheme == "https") &&
		u.Hostname() != "" && isPortText(cmp.Or(u.Port(), "80"))
}
