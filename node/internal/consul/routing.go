// This file keeps the tagged addresses and the weights of an instance in its metadata. Any member can write that, so
// they are checked again when they are read.

package consul

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// plainAddress needs no quotes in a template. kratos registers URLs as addresses.
var plainAddress = regexp.MustCompile(`^[\w.:/@+=,?&%~\[\]-]{0,255}$`)

type taggedAddresses map[string]struct {
	Address string
	Port    uint16
}

func (all taggedAddresses) validate() error {
	for tag, a := range all {
		if !isID(tag) || !plainAddress.MatchString(a.Address) {
			return fmt.Errorf("the tagged address %.100q must be at most 255 bytes, without spaces or quotes", tag)
		}
	}
	return nil
}

type weights struct{ Passing, Warning int }

func (w weights) validate() error {
	if w.Passing < 1 || w.Warning < 0 || max(w.Passing, w.Warning) > math.MaxUint16 {
		return errors.New("the weight Passing must be from 1 to 65535, and Warning from 0")
	}
	return nil
}

type validator interface{ validate() error }

// store adds a field of a registration to meta, unless it is nil.
func store[T validator](meta map[string]string, key string, value *T) error {
	if value == nil {
		return nil
	}
	text, _ := json.Marshal(value) // it was decoded from JSON
	meta[key] = string(text)
	return (*value).validate()
}

// stored is the inverse of store. It returns otherwise for a missing or invalid value.
func stored[T validator](e *service.Entry, key string, otherwise T) T {
	text, found := e.Meta[key]
	if !found {
		return otherwise
	}
	var value T
	if json.Unmarshal([]byte(text), &value) != nil || value.validate() != nil {
		return otherwise
	}
	return value
}

func weightsOf(e *service.Entry) weights { return stored(e, metaWeights, weights{1, 1}) }

// Weight returns the weight that a healthy instance has in SRV records.
func Weight(e *service.Entry) uint16 {
	if e.Warning {
		return uint16(weightsOf(e).Warning)
	}
	return uint16(weightsOf(e).Passing)
}
