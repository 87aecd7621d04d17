package node

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLoadIdentityReadsPEMAndBase64(t *testing.T) {
	t.Parallel()
	want := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	der, err := x509.MarshalPKCS8PrivateKey(want)
	require.NoError(t, err)
	text := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	load := func(text string) ([]byte, error) {
		file := filepath.Join(t.TempDir(), "identity.key")
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		key, err := LoadIdentity(file)
		if err != nil {
			return nil, err
		}
		return key.Raw()
	}
	kubo := base64.StdEncoding.EncodeToString(append([]byte{8, 1, 18, 64}, want...))
	_, err = load(kubo[:60])
	require.ErrorContains(t, err, "base64 text is damaged")
	_, err = load(`{"private_key": "` + kubo + `"}`)
	require.ErrorContains(t, err, "only the base64 value")
	for _, saved := range []string{kubo, `"` + kubo + "\"\r\n", kubo[:76] + "\n" + kubo[76:], text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")} {
		got, err := load(saved)
		require.NoError(t, err)
		require.Equal(t, []byte(want), got)
	}
	_, err = load(strings.ReplaceAll(text, "PRIVATE", "ENCRYPTED PRIVATE"))
	require.ErrorContains(t, err, "use an unencrypted key")
	_, err = load(text[:60])
	require.ErrorContains(t, err, "damaged or incomplete")
	_, err = load(strings.Join(strings.Split(text, ""), "\x00"))
	require.ErrorContains(t, err, "save the file as UTF-8")
	_, err = load(text + strings.Repeat("\n", maxIdentity))
	require.ErrorContains(t, err, "the limit is 4 KiB")

	likeText := ed25519.NewKeyFromSeed([]byte("\r\n\x00\xff\xfe-----BEGIN 0123456789abcdef"))
	got, err := load("\x08\x01\x12\x40" + string(likeText))
	require.NoError(t, err)
	require.Equal(t, []byte(likeText), got, "a binary key is never converted")
}
