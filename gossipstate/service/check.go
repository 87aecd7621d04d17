// This file validates the check of a definition.

package service

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

func (d Definition) validateCheck() error {
	if kinds := d.checks(); len(kinds) > 1 {
		return expect(false, "check_"+kinds[0], cmp.Or(d.CheckHTTP, d.CheckTCP, strings.Join(d.CheckCommand, " ")),
			"an instance has one check: remove this or the "+kinds[1]+" check")
	}
	const needsProbe = "applies only to a check by HTTP, TCP or command: add one, or remove this"
	period := func(field string, p time.Duration) error {
		return expect(p == 0 || (minPeriod <= p && p <= maxPeriod), field, p, "must be from 100ms to 24h")
	}
	count := func(field string, n int) error {
		return cmp.Or(
			expect(n == 0 || d.probes(), field, n, needsProbe),
			expect(0 <= n && n <= maxCount, field, n, "must be from 1 to 100"))
	}
	return cmp.Or(
		expect(d.CheckHTTP == "" || isURL(d.CheckHTTP), "check_http", d.CheckHTTP,
			"must be an http or https URL of at most 1 KiB, such as http://127.0.0.1:8080/health"),
		expect(d.CheckTCP == "" || isHostPort(d.CheckTCP), "check_tcp", d.CheckTCP,
			"must be HOST:PORT, such as 127.0.0.1:5432 or [::1]:5432"),
		expect(d.Interval == 0 || d.probes(), "interval", d.Interval, needsProbe),
		expect(d.Timeout == 0 || d.probes(), "timeout", d.Timeout, needsProbe),
		period("interval", d.Interval), period("timeout", d.Timeout), period("check_ttl", d.CheckTTL),
		count("rise", d.Rise), count("fall", d.Fall), count("warn_after", d.WarnAfter))
}

const needsHTTP = "applies only to an HTTP check: add one, or remove this"

// validateTLS accepts these settings for an http URL too, which may redirect to https.
func (d Definition) validateTLS() error {
	name, file := d.CheckServerName, d.CheckCAFile
	if d.CheckHTTP == "" {
		return cmp.Or(
			expect(name == "", "check_server_name", name, needsHTTP),
			expect(file == "", "check_ca_file", file, needsHTTP),
			expect(!d.CheckSkipVerify, "check_skip_verify", true, needsHTTP))
	}
	return cmp.Or(
		expect(name == "" || isHost(name), "check_server_name", name, "must be a host name, without a port"),
		expect(isText([]string{file}), "check_ca_file", file, "must be at most 4 KiB of UTF-8"),
		expect(file == "" || !d.CheckSkipVerify, "check_ca_file", file,
			"has no effect while verification is skipped: remove one of the two"))
}

// validateHeaders quotes no value, since it may be a secret.
func (d Definition) validateHeaders() error {
	const field = "check_headers"
	var texts []string
	names := slices.Sorted(maps.Keys(d.CheckHeaders))
	for _, name := range names {
		value := d.CheckHeaders[name]
		err := cmp.Or(
			expect(d.CheckHTTP != "", field, name, needsHTTP),
			expect(httpguts.ValidHeaderFieldName(name), field, name, "is not the name of an HTTP header"),
			expect(httpguts.ValidHeaderFieldValue(value), field, name, "its value has a control character"))
		if err != nil {
			return err
		}
		texts = append(texts, name, value)
	}
	return expect(len(names) <= maxTags && isText(texts), field, strings.Join(names, ","),
		"must be at most 64 headers, with 4 KiB of UTF-8 in total")
}
