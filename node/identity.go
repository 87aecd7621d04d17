// This file holds the loading and creation of the identity key file.

package node

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/libp2p/go-libp2p/core/crypto"

	"github.com/p2pnode/p2pnode/bootstrap/atomicfile"
	"github.com/p2pnode/p2pnode/bootstrap/errno"
	"github.com/p2pnode/p2pnode/node/input"
	"github.com/p2pnode/p2pnode/node/internal/locate"
)

// maxIdentity is the maximum size of a key file, in bytes. An Ed25519 key takes 68.
const maxIdentity = 4096

// mountedKeyMode is the mode of a key that Kubernetes mounts from a Secret for a pod with fsGroup. The file belongs to root, so the node
// can read it only through its group. It is the only accepted mode with group access: a key that was left readable by mistake, for
// example by a umask, is writable too.
const mountedKeyMode = 0o440

// LoadIdentity reads an Ed25519 private key in libp2p's protobuf encoding, as written by MakeIdentity, or that in
// base64, as kubo stores it, or PEM from "openssl genpkey -algorithm ed25519". If the file does not
// exist, the error is fs.ErrNotExist. Any other error is an *Error with the code key-permissions (other users can read the
// file, unless its mode is 0440), key-unreadable or key-corrupt.
func LoadIdentity(file string) (crypto.PrivKey, error) {
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err != nil {
		return nil, identityUnreadable(file, err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, identityUnreadable(file, err)
	}
	if !info.Mode().IsRegular() {
		return nil, NewError(codeKeyCorrupt, nil, fmt.Sprintf("%s is not a regular file", file), "")
	}
	_, _, hasMode := locate.FileOwner(info)
	if mode := info.Mode().Perm(); hasMode && mode&0o077 != 0 && mode != mountedKeyMode {
		return nil, NewError(codeKeyPermissions, nil, fmt.Sprintf("%s can be read by other users (mode %04o)", file, mode),
			fmt.Sprintf("chmod 600 %s; if it may have been copied, create a new key with 'p2pnode init --new-identity'", file))
	}
	text, err := io.ReadAll(io.LimitReader(f, maxIdentity+1))
	if err != nil {
		return nil, identityUnreadable(file, err)
	}
	key, err := parseIdentity(text)
	if err == nil && key.Type() != crypto.Ed25519 {
		err = fmt.Errorf("the key has type %s", key.Type())
	}
	if err != nil {
		return nil, NewError(codeKeyCorrupt, err, fmt.Sprintf("%s does not contain an Ed25519 key (%d bytes): %v", file, len(text), err),
			"restore it from a backup, or create a new identity with 'p2pnode init --new-identity'")
	}
	return key, nil
}

func parseIdentity(data []byte) (crypto.PrivKey, error) {
	key, notBinary := crypto.UnmarshalPrivateKey(data)
	if notBinary == nil || bytes.HasPrefix(data, []byte{0x08}) { // the first protobuf field of any key
		return key, notBinary
	}
	text, err := input.ReadAll(bytes.NewReader(data), maxIdentity)
	if err != nil {
		return nil, err
	}
	if bytes.Contains(text, []byte("-----BEGIN ")) {
		return parsePEMIdentity(text)
	}
	compact := bytes.Trim(bytes.Join(bytes.Fields(text), nil), `"',=`)
	if bytes.HasPrefix(compact, []byte("{")) {
		return nil, errors.New("the file is JSON; save only the base64 value of PrivKey or private_key in it")
	}
	if !bytes.HasPrefix(compact, []byte("CA")) { // that field in base64
		return nil, notBinary
	}
	decoded, err := base64.RawStdEncoding.DecodeString(string(compact))
	key, notKey := crypto.UnmarshalPrivateKey(decoded)
	if err != nil || notKey != nil {
		return nil, errors.New("the base64 text is damaged or incomplete; copy the whole value again")
	}
	return key, nil
}

func parsePEMIdentity(text []byte) (crypto.PrivKey, error) {
	const want = "use an unencrypted key from 'openssl genpkey -algorithm ed25519'"
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, errors.New("the PEM block is damaged or incomplete")
	}
	if block.Type != "PRIVATE KEY" {
		return nil, fmt.Errorf("the PEM block has type %q; %s", block.Type, want)
	}
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, ok := parsed.(ed25519.PrivateKey)
	if err != nil || !ok {
		return nil, errors.New("the key is damaged or for another algorithm; " + want)
	}
	return crypto.UnmarshalEd25519PrivateKey(key)
}

// identityUnreadable names the file's owner and the current user if they differ, which is the usual cause.
func identityUnreadable(file string, cause error) error {
	detail := fmt.Sprintf("%s: %v", file, cause)
	if info, err := os.Stat(file); err == nil {
		if uid, _, ok := locate.FileOwner(info); ok && uid != os.Getuid() {
			detail = fmt.Sprintf("%s belongs to uid %d, but this process runs as uid %d: %v", file, uid, os.Getuid(), cause)
		}
	}
	return NewError(CodeKeyUnreadable, cause, detail, "")
}

// MakeIdentity generates an Ed25519 key and writes it durably to file with mode 0600, creating the directory with mode 0700
// if needed. It never overwrites: if the file exists, it returns an *Error with the code key-exists that wraps fs.ErrExist.
func MakeIdentity(file string) (crypto.PrivKey, error) { return makeIdentity(file, rand.Reader) }

func makeIdentity(file string, source io.Reader) (crypto.PrivKey, error) {
	key, _, err := crypto.GenerateEd25519Key(source)
	if err != nil {
		return nil, fmt.Errorf("make identity: %w", err)
	}
	text, err := crypto.MarshalPrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("make identity: %w", err)
	}
	switch err := atomicfile.Create(file, text); {
	case errors.Is(err, fs.ErrExist):
		return nil, NewError(CodeKeyExists, err, file+" already exists and will not be overwritten", "'p2pnode init --new-identity' renames it and creates a new identity")
	case err != nil:
		return nil, identityUnwritable(file, err)
	}
	return key, nil
}

func identityUnwritable(file string, cause error) error {
	if errno.Is(cause, syscall.ENOSPC) {
		return NewError(CodeDiskFull, cause, "no space left to write "+file, "")
	}
	return NewError(CodeKeyUnreadable, cause, fmt.Sprintf("the identity %s can't be written: %v", file, cause), "choose another directory with --home")
}
