//go:build !amd64 || purego

package wire

var hasSHA = false

func sumOne(*[32]byte, *[laneSize]byte, int) { panic("wire: no SHA instructions") }

func sumTwo(_, _ *[32]byte, _ *[2][laneSize]byte, _ int) { panic("wire: no SHA instructions") }
