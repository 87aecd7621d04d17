package boltfile

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
)

// sample returns the image of a file with branches, leaves and overflow pages.
func sample(t testing.TB) ([]byte, header) {
	f := newFile(t)
	fill(t, f, 0, 400, 100)
	fill(t, f, 400, 401, 10_000)
	fill(t, f, 400, 401, 10_000) // so that both headers describe the same contents
	image, err := os.ReadFile(f.path)
	require.NoError(t, err)
	h, ok := parseHeader(image)
	require.True(t, ok)
	return image, h
}

// The check is stricter than bbolt's own, so it must know all that bbolt writes.
func TestTheCheckPassesWhateverBboltWrites(t *testing.T) {
	f := newFile(t)
	seed := uint64(time.Now().UnixNano())
	rng := rand.New(rand.NewPCG(seed, 0))
	key := func() []byte { return fmt.Appendf(nil, "%0*d", 1+rng.IntN(60), rng.IntN(300)) }
	for commit := range 250 {
		require.NoError(t, f.Update(func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucketIfNotExists([]byte{byte(rng.IntN(4))})
			require.NoError(t, err)
			b.FillPercent = []float64{0.5, 1}[rng.IntN(2)]
			for range rng.IntN(1 << rng.IntN(9)) {
				require.NoError(t, b.Put(key(), make([]byte, rng.IntN(1<<rng.IntN(14)))))
			}
			for range rng.IntN(1 << rng.IntN(9)) {
				if k, _ := b.Cursor().Seek(key()); k != nil {
					require.NoError(t, b.Delete(k))
				}
			}
			return nil
		}))
		lost, err := check(f.file, sizeOf(t, f.path), nil)
		require.NoError(t, err, "seed %d, commit %d", seed, commit)
		require.NoError(t, lost)
	}
}

// failing is a disk that can't read one page.
type failing struct {
	image []byte
	at    int64
}

func (f failing) ReadAt(b []byte, at int64) (int, error) {
	if at <= f.at && f.at < at+int64(len(b)) {
		return 0, syscall.EIO
	}
	return copy(b, f.image[at:]), nil
}

func TestReadErrorIsNotReportedAsDamage(t *testing.T) {
	image, h := sample(t)
	free := 0 // pages which the check has no need to read
	for page := range int64(h.pages) {
		_, err := check(failing{image, page*int64(h.pageSize) + 20}, int64(len(image)), nil)
		if err == nil {
			free++
			continue
		}
		require.ErrorIs(t, err, syscall.EIO, "page %d", page)
		require.NotErrorIs(t, err, ErrDamaged, "page %d", page)
	}
	require.Less(t, free, int(h.pages)/2)
}

// FuzzCheck patches an intact file in memory and makes its headers valid again, so that the walk follows whatever they say: it
// must end without a panic, and name what is wrong as damage.
func FuzzCheck(f *testing.F) {
	intact, h := sample(f)
	used := int(h.pages) * h.pageSize
	f.Add(uint32(pageHeader+16), []byte{5})                                   // root
	f.Add(uint32(pageHeader+40), []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff})  // pages
	f.Add(uint32(int(h.freelist)*h.pageSize+10), []byte{0xff, 0xff, 0xff, 1}) // its length
	f.Add(uint32(int(h.root)*h.pageSize+12), []byte{0xff, 0xff, 0xff, 0xff})  // overflow
	f.Fuzz(func(t *testing.T, at uint32, patch []byte) {
		image := bytes.Clone(intact)
		copy(image[int(at)%used:], patch)
		for page := range 2 {
			meta := image[page*h.pageSize+pageHeader:]
			order.PutUint64(meta[metaSummed:], headerSum(meta))
		}
		_, err := check(bytes.NewReader(image), int64(len(image)), func(_, key, _ []byte) error {
			require.NotEmpty(t, key)
			return nil
		})
		if err != nil {
			require.ErrorIs(t, err, ErrDamaged)
		}
	})
}
