// This file converts the body of a registration to a service.Definition. It refuses what the instance would not honour.

package consul

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// object is a JSON object whose fields may have any letter case, and underscores.
type object map[string]json.RawMessage

// read decodes the fields into the pointers of into, whose keys are in lower case. A nil pointer ignores a field. An unlisted field
// must be unset, as it is from clients that always send all fields.
func (o object) read(into map[string]any) error {
	for _, name := range slices.Sorted(maps.Keys(o)) {
		switch target, listed := into[strings.ToLower(strings.ReplaceAll(name, "_", ""))]; {
		case isUnset(o[name]):
		case !listed:
			return fmt.Errorf("the field %.100q is not supported", name)
		case target == nil:
		case json.Unmarshal(o[name], target) != nil:
			return fmt.Errorf("the field %.100q has a value of the wrong type or form", name)
		}
	}
	return nil
}

func isUnset(text json.RawMessage) bool {
	var value any
	return json.Unmarshal(text, &value) == nil && isZero(value)
}

func isZero(value any) bool {
	switch v := value.(type) {
	case []any:
		return len(v) == 0
	case map[string]any:
		return !slices.ContainsFunc(slices.Collect(maps.Values(v)), func(field any) bool { return !isZero(field) })
	}
	return value == nil || value == "" || value == false || value == 0.0
}

// duration is a text such as "1.5s", or a number of nanoseconds.
type duration time.Duration

func (d *duration) UnmarshalJSON(data []byte) error {
	var text string
	if json.Unmarshal(data, &text) != nil {
		return json.Unmarshal(data, (*time.Duration)(d))
	}
	parsed, err := time.ParseDuration(text)
	*d = duration(parsed)
	return err
}

// registration is a parsed request.
type registration struct {
	service.Definition
	passing bool // a TTL check begins in that state
}

func parseRegistration(body object) (r registration, err error) {
	var id string
	var single object
	var checks []object
	err = body.read(map[string]any{
		"name": &r.Name, "id": &id, "port": &r.Port, "address": &r.Address, "tags": &r.Tags, "meta": &r.Meta,
		"check": &single, "checks": &checks,
		"enabletagoverride": nil, "weights": nil, "taggedaddresses": nil, "token": nil,
	})
	if err != nil {
		return r, err
	}
	id = cmp.Or(id, r.Name)
	r.Name, r.ID, r.Meta = strings.ToLower(r.Name), nativeID(id), mapOf(r.Meta)
	r.Tags = slices.DeleteFunc(r.Tags, func(tag string) bool { return tag == "" })
	if err := cmp.Or(service.CheckName("name", r.Name), checkID(id), checkMeta(r.Meta)); err != nil {
		return r, err
	}
	if r.ID != id {
		r.Meta[metaID] = id
	}
	if single != nil {
		checks = append(checks, single)
	}
	switch len(checks) {
	case 0:
		return r, nil
	case 1:
		return r, r.readCheck(checks[0])
	}
	return r, errors.New("an instance can have only one check; register the one that covers the others")
}

func checkID(id string) error {
	if !isID(id) {
		return fmt.Errorf("the ID %.100q must be at most 255 letters, digits and _ - . : / @ + = , [ ], without empty segments", id)
	}
	return nil
}

func checkMeta(meta map[string]string) error {
	for key := range meta {
		if strings.HasPrefix(key, reservedMeta) {
			return fmt.Errorf("the prefix %q of metadata is reserved, as in Consul", reservedMeta)
		}
	}
	return nil
}

func (r *registration) readCheck(check object) error {
	var id, method, status string
	var script any
	var headers map[string][]string
	var deregisterAfter duration
	err := check.read(map[string]any{
		"http": &r.CheckHTTP, "tcp": &r.CheckTCP, "ttl": (*duration)(&r.CheckTTL),
		"interval": (*duration)(&r.Interval), "timeout": (*duration)(&r.Timeout),
		"successbeforepassing": &r.Rise, "failuresbeforecritical": &r.Fall,
		"method": &method, "header": &headers, "tlsservername": &r.CheckServerName, "tlsskipverify": &r.CheckSkipVerify,
		"checkid": &id, "id": &id, "status": &status, "deregistercriticalserviceafter": &deregisterAfter,
		"args": &script, "scriptargs": &script, "script": &script, "shell": &script, "dockercontainerid": &script,
		"name": nil, "notes": nil, "serviceid": nil, "outputmaxsize": nil, "failuresbeforewarning": nil,
	})
	switch {
	case script != nil:
		return errors.New("a registration cannot run a script; set check_command in a table [[service]] of the node's config.toml")
	case err != nil:
		return fmt.Errorf("check: %w; a check is HTTP, TCP or TTL", err)
	case r.CheckHTTP == "" && r.CheckTCP == "" && r.CheckTTL == 0:
		return errors.New("the check needs one of the fields HTTP, TCP and TTL")
	case method != "" && !strings.EqualFold(method, http.MethodGet):
		return fmt.Errorf("the check's method %.20q is not supported; use GET", method)
	case id != "" && !isCheckID(id):
		return cmp.Or(checkID(id), fmt.Errorf("the check ID %.100q is reserved", id))
	}
	if id != "" {
		r.Meta[metaCheckID] = id
	}
	if deregisterAfter > 0 {
		r.Meta[metaDeregisterAfter] = time.Duration(deregisterAfter).String()
	}
	r.CheckHeaders = map[string]string{}
	for name, values := range headers {
		r.CheckHeaders[name] = strings.Join(values, ", ")
	}
	r.passing = status == passing && r.CheckTTL != 0
	r.dropUnusedSettings()
	return nil
}

// dropUnusedSettings removes the settings of other kinds of check, which Consul ignores.
func (r *registration) dropUnusedSettings() {
	if r.CheckHTTP == "" {
		r.CheckHeaders, r.CheckServerName, r.CheckSkipVerify = nil, "", false
	}
	if r.CheckTTL != 0 {
		r.Interval, r.Timeout, r.Rise, r.Fall = 0, 0, 0, 0
	}
}
