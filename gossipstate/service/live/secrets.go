// This file encrypts the private settings of a registered HTTP check with a key that only this node has. They can then
// be part of the record, and survive whatever the record survives.

package live

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"strings"

	"github.com/libp2p/go-libp2p/core/crypto"

	"github.com/p2pnode/p2pnode/gossipstate/service"
)

// secrets is the plain text of Record.Sealed.
type secrets struct {
	URL        string            `json:"url"`
	Headers    map[string]string `json:"headers,omitempty"`
	ServerName string            `json:"server_name,omitempty"`
	CAFile     string            `json:"ca_file,omitempty"`
	SkipVerify bool              `json:"skip_verify,omitempty"`
}

func secretsOf(d service.Definition) []byte {
	// Every field has a JSON form.
	plain, _ := json.Marshal(secrets{d.CheckHTTP, d.CheckHeaders, d.CheckServerName, d.CheckCAFile, d.CheckSkipVerify})
	return plain
}

type sealer struct{ aead cipher.AEAD }

func newSealer(identity crypto.PrivKey) (sealer, error) {
	if identity == nil {
		return sealer{}, errors.New("the host's peerstore lacks its private key")
	}
	raw, err := identity.Raw()
	if err != nil {
		return sealer{}, err
	}
	key, err := hkdf.Key(sha256.New, raw, nil, "p2pnode/service-check/1", 32)
	if err != nil {
		return sealer{}, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return sealer{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return sealer{aead}, err
}

// registered returns the record that follows old when d is registered.
func (s sealer) registered(old service.Record, d service.Definition) service.Record {
	each := d.EachCheck()
	return old.Redefined(d, false).MapChecks(func(name string, next service.Record) service.Record {
		return s.seal(old.CheckNamed(name), next, each[name])
	})
}

// seal returns next, the record of the one check of d, with its private settings encrypted.
func (s sealer) seal(old, next service.Record, d service.Definition) service.Record {
	if d.CheckHTTP != "" {
		next.Target = publicURL(d.CheckHTTP)
	}
	switch plain := secretsOf(d); {
	case bytes.Equal(plain, secretsOf(next.Definition())): // nothing is private
	case bytes.Equal(plain, secretsOf(s.definition(old))):
		next.Sealed = old.Sealed // so that a repeated registration writes nothing
	default:
		next.Sealed = s.aead.Seal(nil, nil, plain, []byte(d.ID))
	}
	return next
}

// publicURL returns a valid URL without its user, password, query and fragment. It never makes the URL longer.
func publicURL(s string) string {
	if end := strings.IndexAny(s, "?#"); end >= 0 {
		s = s[:end]
	}
	scheme, rest, _ := strings.Cut(s, "://")
	authority, _, _ := strings.Cut(rest, "/")
	return scheme + "://" + rest[strings.LastIndex(authority, "@")+1:]
}

// definition returns the whole definition of an instance that this node has registered.
func (s sealer) definition(r service.Record) service.Definition {
	d := r.Definition()
	for name := range d.Checks {
		d.Checks[name] = s.definition(r.Checks[name])
	}
	var private secrets
	plain, err := s.aead.Open(nil, nil, r.CheckNamed("").Sealed, []byte(r.ID))
	if err == nil && json.Unmarshal(plain, &private) == nil {
		d.CheckHTTP, d.CheckHeaders = private.URL, private.Headers
		d.CheckServerName, d.CheckCAFile, d.CheckSkipVerify = private.ServerName, private.CAFile, private.SkipVerify
	}
	return d
}
