//go:build !purego

package sha256d

import "github.com/klauspost/cpuid/v2"

// assemblyPaths returns the paths that this CPU supports, fastest first.
func assemblyPaths() []path {
	var paths []path
	if cpuid.CPU.Supports(cpuid.SHA, cpuid.AVX) {
		paths = append(paths, path{"sha-ni", filterSHA})
	}
	if cpuid.CPU.Supports(cpuid.AVX2) {
		paths = append(paths, path{"avx2", filterAVX2})
	}
	return paths
}
