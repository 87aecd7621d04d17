//go:build !amd64 || purego

package sha256d

// assemblyPaths returns no paths, because this build has no assembly.
func assemblyPaths() []path { return nil }
