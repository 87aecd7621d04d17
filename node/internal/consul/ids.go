// This file stores what a registration has beyond a service.Definition. It is kept in metadata under a prefix that Consul reserves,
// so it survives restarts, and nodes of every release carry it.

package consul

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/p2pnode/p2pnode/gossipstate/charset"
	"github.com/p2pnode/p2pnode/gossipstate/service"
)

const (
	reservedMeta  = "consul-"
	metaID        = reservedMeta + "id"   // if the instance's own ID cannot be it
	metaName      = reservedMeta + "name" // if the service's own name cannot be it
	metaAddresses = reservedMeta + "tagged-addresses"
	metaWeights   = reservedMeta + "weights"

	// These belong to a check. Those of the check with the name "" are in the metadata of its instance.
	metaCheckID         = reservedMeta + "check-id" // if it is not the default
	metaDeregisterAfter = reservedMeta + "deregister-after"
	metaAdded           = reservedMeta + "added"   // the check was registered by itself
	metaRefused         = reservedMeta + "refused" // why the check was refused, in its placeholder
)

const defaultCheckPrefix = "service:"

var (
	plainID = regexp.MustCompile(`^[\w.:/@+=,\[\]-]{1,255}$`)
	// reservedCheckID matches the checks that describe a node or maintenance.
	reservedCheckID = regexp.MustCompile(`^(` + livenessID + `$|_node_maintenance|_service_maintenance)`)
	notLabel        = regexp.MustCompile(`[^a-z0-9]+`)
)

// isID reports whether id needs no quotes in a template, and is the same after a URL's path is cleaned.
func isID(id string) bool { return plainID.MatchString(id) && path.Clean("/"+id) == "/"+id }

// nativeID returns the ID of the instance that Consul's clients call id, such as pg-p1-HASH for pg/p1.
func nativeID(id string) string {
	if service.CheckName("id", id) == nil {
		return id
	}
	const maxReadable, hashBytes = 46, 8 // together they fill a DNS label
	readable, sum := notLabel.ReplaceAllString(strings.ToLower(id), "-"), sha256.Sum256([]byte(id))
	readable = strings.Trim(readable[:min(len(readable), maxReadable)], "-")
	return strings.TrimPrefix(fmt.Sprintf("%s-%x", readable, sum[:hashBytes]), "-")
}

// idOf is the inverse of nativeID. Any member can write metadata, so it is checked.
func idOf(e *service.Entry) string {
	if id := e.Meta[metaID]; isID(id) && nativeID(id) == e.ID {
		return id
	}
	return e.ID
}

// isName reports whether a service may have name, which must be one segment of a path.
func isName(name string) bool { return isID(name) && !strings.Contains(name, "/") }

// nativeName returns the name of the service that Consul's clients call name, in any letter case.
func nativeName(name string) string {
	if name == "" {
		return ""
	}
	return nativeID(strings.ToLower(name))
}

// serviceNameOf returns the name with which an instance was registered.
func serviceNameOf(e *service.Entry) string {
	if name := e.Meta[metaName]; isName(name) && nativeName(name) == e.Name {
		return name
	}
	return e.Name
}

// namedCheck is one check of an instance.
type namedCheck struct {
	service.Entry        // its kind, status and metadata
	name          string // in service.Definition.EachCheck
	id            string // for Consul's clients
}

// checksIn returns the checks of an instance, sorted by name. If it has none, the instance itself stands for one.
func checksIn(e *service.Entry) (all []namedCheck) {
	records := e.Checks
	if len(records) == 0 {
		records = map[string]service.Record{"": {Entry: *e}}
	}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		c := namedCheck{records[name].Entry, name, defaultCheckPrefix + idOf(e)}
		if name == "" {
			c.Meta = e.Meta
		} else {
			c.id += ":" + name
		}
		if id := c.Meta[metaCheckID]; isCheckID(id) {
			c.id = id
		}
		all = append(all, c)
	}
	return all
}

// isCheckID reports whether a check may have id. It is often the check's name, so it may have spaces and quotes.
func isCheckID(id string) bool {
	const maxLength = 255
	printable := id != "" && !strings.ContainsFunc(id, charset.Control)
	return printable && utf8.RuneCountInString(id) <= maxLength && !reservedCheckID.MatchString(id)
}

// metaOf returns the metadata that the instance's application has set.
func metaOf(e *service.Entry) map[string]string {
	meta := mapOf(maps.Clone(e.Meta))
	for _, key := range []string{metaID, metaName, metaAddresses, metaWeights, metaCheckID, metaDeregisterAfter} {
		delete(meta, key)
	}
	return meta
}
