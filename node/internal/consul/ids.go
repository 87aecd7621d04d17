// This file stores what a registration has beyond a service.Definition. It is kept in metadata under a prefix that Consul reserves,
// so it survives restarts, and nodes of every release carry it.

package consul

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"path"
	"regexp"
	"strings"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

const (
	reservedMeta        = "consul-"
	metaID              = reservedMeta + "id"       // if the instance's own ID cannot be it
	metaCheckID         = reservedMeta + "check-id" // if it is not the default
	metaDeregisterAfter = reservedMeta + "deregister-after"
)

const defaultCheckPrefix = "service:"

var (
	plainID  = regexp.MustCompile(`^[\w.:/@+=,\[\]-]{1,255}$`)
	notLabel = regexp.MustCompile(`[^a-z0-9]+`)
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

func checkIDOf(e *service.Entry) string {
	if id := e.Meta[metaCheckID]; isCheckID(id) {
		return id
	}
	return defaultCheckPrefix + idOf(e)
}

// isCheckID reports whether a check may have id, which must not pass for one of those that describe a node or maintenance.
func isCheckID(id string) bool { return isID(id) && id != livenessID && !strings.HasPrefix(id, "_") }

// metaOf returns the metadata that the instance's application has set.
func metaOf(e *service.Entry) map[string]string {
	meta := mapOf(maps.Clone(e.Meta))
	delete(meta, metaID)
	delete(meta, metaCheckID)
	delete(meta, metaDeregisterAfter)
	return meta
}
