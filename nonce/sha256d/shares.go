package sha256d

import "github.com/p2pnode/p2pnode/nonce"

// OpenTarget returns the Problem of j with another target. It implements nonce.ShareKind.
func (Kind) OpenTarget(j *nonce.Job, target nonce.Target) nonce.Problem {
	return NewKernel(Header(j.Payload), target)
}
