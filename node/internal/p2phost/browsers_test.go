package p2phost

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCertificateFollowsItsFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "wss.pem")
	issue := func() []byte {
		public, private, err := ed25519.GenerateKey(nil)
		require.NoError(t, err)
		template := &x509.Certificate{SerialNumber: big.NewInt(1)}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		require.NoError(t, err)
		key, err := x509.MarshalPKCS8PrivateKey(private)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, slices.Concat(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
			pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})), 0o600))
		return der
	}
	first := issue()
	c, err := LoadCertificate(file, file)
	require.NoError(t, err)
	began, renewed := c.readAt, issue()
	require.Equal(t, first, c.at(began).Certificate[0])
	require.Equal(t, renewed, c.at(began.Add(certificateRefresh)).Certificate[0])
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.Equal(t, renewed, c.at(began.Add(2 * certificateRefresh)).Certificate[0], "invalid files leave the certificate in place")
}
