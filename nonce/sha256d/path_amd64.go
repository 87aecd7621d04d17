//go:build !purego

package sha256d

import "github.com/klauspost/cpuid/v2"

// assemblyPaths returns the paths that this CPU supports, fastest first.
func assemblyPaths() []path {
	var paths []path
	// On a processor that has both, this kernel comes first by the count of instructions, not by a measurement: it has about 180 for
	// a nonce, of which two run in a cycle. The SHA extensions have 61, which take at least two cycles each.
	if cpuid.CPU.Supports(cpuid.AVX512F, cpuid.AVX512BW) {
		paths = append(paths, path{"avx512", filterAVX512})
	}
	if cpuid.CPU.Supports(cpuid.SHA, cpuid.AVX) {
		paths = append(paths, path{"sha-ni", filterSHA})
	}
	if cpuid.CPU.Supports(cpuid.AVX2) {
		paths = append(paths, path{"avx2", filterAVX2})
	}
	return paths
}
