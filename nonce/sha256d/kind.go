package sha256d

import (
	"fmt"
	"math"

	"github.com/p2pnode/p2pnode/nonce"
)

// maxExpected is the largest expected number of hits in a job that collects all results. It ensures that they fit in
// one worker's result list: a Poisson variable of mean 256 exceeds nonce.MaxResults with p < 1e-40.
const maxExpected = nonce.MaxResults / 2

// Kind implements nonce.Kind for "sha256d" jobs.
type Kind struct{}

// Name returns "sha256d".
func (Kind) Name() string { return "sha256d" }

// Complete expects a header of 76 or 80 bytes as the payload. It removes the nonce, and derives the target from the header's bits if the
// job has none.
func (k Kind) Complete(j *nonce.Job) error {
	header, err := NewHeader(j.Payload)
	if err != nil {
		return err
	}
	if j.Target == (nonce.Target{}) {
		if j.Target, err = Target(header.bits()); err != nil {
			return err
		}
	}
	j.Payload = header[:]
	_, err = k.Open(j)
	return err
}

// Open returns the Problem of j. It rejects a payload that is not 76 bytes long and a range that exceeds 32 bits. For Stop All, it also
// rejects a target so easy that the range could contain more hits than one worker may publish.
func (Kind) Open(j *nonce.Job) (nonce.Problem, error) {
	if len(j.Payload) != headerSize {
		return nil, fmt.Errorf("block header has %d bytes, want 76 in a job", len(j.Payload))
	}
	if j.Range.End > nonceEnd {
		return nil, fmt.Errorf("range %v goes beyond the 32-bit nonce of a block header: its end is at most %d", j.Range, uint64(nonceEnd))
	}
	if n := expected(j.Target, j.Range); j.Stop == nonce.All && n > maxExpected {
		return nil, fmt.Errorf("about %.0f hits in range %v, at most %d with stop all: use a lower target or a shorter range",
			n, j.Range, maxExpected)
	}
	return NewKernel(Header(j.Payload), j.Target), nil
}

// expected returns the expected number of nonces in r that meet t.
func expected(t nonce.Target, r nonce.Range) float64 {
	var f float64
	for _, b := range t {
		f = f*256 + float64(b)
	}
	return math.Ldexp(f, -8*len(t)) * float64(r.Len())
}
