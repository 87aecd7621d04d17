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
// must be unset, as it is from clients that always send all fields. read returns the first error, but decodes all other fields.
func (o object) read(into map[string]any) (err error) {
	for _, name := range slices.Sorted(maps.Keys(o)) {
		switch target, listed := into[strings.ToLower(strings.ReplaceAll(name, "_", ""))]; {
		case isUnset(o[name]):
		case !listed:
			err = cmp.Or(err, fmt.Errorf("the field %.100q is not supported", name))
		case target == nil:
		case json.Unmarshal(o[name], target) != nil:
			err = cmp.Or(err, fmt.Errorf("the field %.100q has a value of the wrong type or form", name))
		}
	}
	return err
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
		if v["SidecarService"] != nil || v["sidecar_service"] != nil {
			return false // even an empty one asks for a proxy
		}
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
	checks map[string]checkSpec // by their names in Definition.EachCheck
}

func parseRegistration(body object) (r registration, err error) {
	var name, id string
	var d service.Definition
	var single object
	var checks []object
	var addresses *taggedAddresses
	var weights *weights
	err = body.read(map[string]any{
		"name": &name, "id": &id, "port": &d.Port, "address": &d.Address, "tags": &d.Tags, "meta": &d.Meta,
		"check": &single, "checks": &checks, "weights": &weights, "taggedaddresses": &addresses,
		"enabletagoverride": nil, "token": nil,
	})
	id = cmp.Or(id, name)
	if err := cmp.Or(err, checkName(name), checkID(id), checkMeta(d.Meta)); err != nil {
		return r, err
	}
	d.Name, d.ID, d.Meta = nativeName(name), nativeID(id), mapOf(d.Meta)
	d.Tags = slices.DeleteFunc(d.Tags, func(tag string) bool { return tag == "" })
	if d.Name != name {
		d.Meta[metaName] = name
	}
	if d.ID != id {
		d.Meta[metaID] = id
	}
	if err := cmp.Or(store(d.Meta, metaAddresses, addresses), store(d.Meta, metaWeights, weights)); err != nil {
		return r, err
	}
	if single != nil {
		checks = slices.Insert(checks, 0, single)
	}
	r.checks, err = parseChecks(checks, id)
	for name, c := range r.checks {
		d = withCheck(d, name, c.Definition)
	}
	r.Definition = d
	return r, err
}

// parseChecks names the checks of an instance. An only check gets the name "", with which every release can run it.
func parseChecks(bodies []object, instanceID string) (map[string]checkSpec, error) {
	all := map[string]checkSpec{}
	for i, body := range bodies {
		c, err := parseCheck(body)
		if err != nil {
			return nil, err
		}
		var name string
		if len(bodies) > 1 {
			c.id = cmp.Or(c.id, fmt.Sprintf("%s%s:%d", defaultCheckPrefix, instanceID, i+1))
			name = nativeID(c.id)
		}
		if _, taken := all[name]; taken {
			return nil, fmt.Errorf("two checks have the ID %.100q", c.id)
		}
		if err := c.storeID(); err != nil {
			return nil, err
		}
		c.id = cmp.Or(c.id, defaultCheckPrefix+instanceID)
		all[name] = c
	}
	return all, nil
}

func checkName(name string) error {
	if !isName(name) {
		return fmt.Errorf("the name %.100q must be 1 to 255 letters, digits and _ - . : @ + = , [ ]", name)
	}
	return nil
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

// checkSpec is a parsed check.
type checkSpec struct {
	service.Definition
	id, title, serviceID string
	status               string // in which a TTL check begins
}

// neverWarn is a Definition.WarnAfter with which a check is critical before its failures make it warn.
const neverWarn = 100

func parseCheck(check object) (r checkSpec, err error) {
	var method string
	var script any
	var headers map[string][]string
	var deregisterAfter duration
	err = check.read(map[string]any{
		"http": &r.CheckHTTP, "tcp": &r.CheckTCP, "ttl": (*duration)(&r.CheckTTL),
		"interval": (*duration)(&r.Interval), "timeout": (*duration)(&r.Timeout),
		"successbeforepassing": &r.Rise, "failuresbeforecritical": &r.Fall,
		"method": &method, "header": &headers, "tlsservername": &r.CheckServerName, "tlsskipverify": &r.CheckSkipVerify,
		"checkid": &r.id, "id": &r.id, "status": &r.status, "deregistercriticalserviceafter": &deregisterAfter,
		"args": &script, "scriptargs": &script, "script": &script, "shell": &script, "dockercontainerid": &script,
		"name": &r.title, "serviceid": &r.serviceID, "failuresbeforewarning": &r.WarnAfter,
		"notes": nil, "outputmaxsize": nil, "token": nil,
	})
	switch {
	case script != nil:
		return r, errors.New("a registration cannot run a script; " +
			"set check_command in a table [[service]] of the node's config.toml")
	case err != nil:
		return r, fmt.Errorf("check: %w; a check is HTTP, TCP or TTL", err)
	case r.CheckHTTP == "" && r.CheckTCP == "" && r.CheckTTL == 0:
		return r, errors.New("the check needs one of the fields HTTP, TCP and TTL")
	case method != "" && !strings.EqualFold(method, http.MethodGet):
		return r, fmt.Errorf("the check's method %.20q is not supported; use GET", method)
	}
	r.Meta = map[string]string{}
	r.Fall, r.WarnAfter = max(r.Fall, r.WarnAfter), cmp.Or(r.WarnAfter, r.Fall, neverWarn)
	if deregisterAfter > 0 {
		r.Meta[metaDeregisterAfter] = time.Duration(deregisterAfter).String()
	}
	r.CheckHeaders = map[string]string{}
	for name, values := range headers {
		r.CheckHeaders[name] = strings.Join(values, ", ")
	}
	r.dropUnusedSettings()
	return r, nil
}

// storeID adds the check's ID to its metadata, if it has one.
func (r *checkSpec) storeID() error {
	switch {
	case r.id == "":
	case reservedCheckID.MatchString(r.id):
		return fmt.Errorf("the check ID %.100q is reserved", r.id)
	case !isCheckID(r.id):
		return fmt.Errorf("the check ID %.100q must be at most 255 printable characters", r.id)
	default:
		r.Meta[metaCheckID] = r.id
	}
	return nil
}

// dropUnusedSettings removes the settings of other kinds of check, which Consul ignores.
func (r *checkSpec) dropUnusedSettings() {
	if r.CheckHTTP == "" {
		r.CheckHeaders, r.CheckServerName, r.CheckSkipVerify = nil, "", false
	}
	if r.CheckTTL != 0 {
		r.Interval, r.Timeout, r.Rise, r.Fall, r.WarnAfter = 0, 0, 0, 0, 0
	} else {
		r.status = ""
	}
}
