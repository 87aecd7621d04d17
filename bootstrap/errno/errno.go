// Package errno matches system errors by their Unix names on every system.
//
// On Windows, constants such as syscall.ECONNREFUSED have values that Go has made up. The system reports other codes, so errors.Is
// never finds those constants in its errors.
//
// Not a supported API: it may change in any release.
package errno

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"syscall"
)

// windowsCodes holds what Windows reports in place of a Unix error.
var windowsCodes = map[syscall.Errno][]syscall.Errno{
	syscall.EACCES:        {5, 10013},         // ERROR_ACCESS_DENIED, WSAEACCES
	syscall.EADDRINUSE:    {10048},            // WSAEADDRINUSE
	syscall.EADDRNOTAVAIL: {10049},            // WSAEADDRNOTAVAIL
	syscall.EAFNOSUPPORT:  {10047},            // WSAEAFNOSUPPORT
	syscall.ECONNREFUSED:  {10061, 1225},      // WSAECONNREFUSED, ERROR_CONNECTION_REFUSED
	syscall.ECONNRESET:    {10054, 10053, 64}, // WSAECONNRESET, WSAECONNABORTED, ERROR_NETNAME_DELETED
	syscall.EDQUOT:        {1295},             // ERROR_DISK_QUOTA_EXCEEDED
	syscall.EHOSTUNREACH:  {10065, 1232},      // WSAEHOSTUNREACH, ERROR_HOST_UNREACHABLE
	syscall.ENETUNREACH:   {10051, 1231},      // WSAENETUNREACH, ERROR_NETWORK_UNREACHABLE
	syscall.ENOSPC:        {112, 39},          // ERROR_DISK_FULL, ERROR_HANDLE_DISK_FULL
	syscall.EPIPE:         {109, 10058},       // ERROR_BROKEN_PIPE, WSAESHUTDOWN
	syscall.EROFS:         {19},               // ERROR_WRITE_PROTECT
}

// Is reports whether err wraps target, or a code that means the same on this system.
func Is(err error, target syscall.Errno) bool { return is(runtime.GOOS, err, target) }

func is(goos string, err error, target syscall.Errno) bool {
	return slices.ContainsFunc(codes(goos, target), func(code syscall.Errno) bool { return errors.Is(err, code) })
}

// InText is like Is, but searches the text of err. It is for libraries that format a cause without wrapping it.
func InText(err error, target syscall.Errno) bool {
	return slices.ContainsFunc(codes(runtime.GOOS, target), func(code syscall.Errno) bool {
		return strings.Contains(err.Error(), code.Error())
	})
}

func codes(goos string, target syscall.Errno) []syscall.Errno {
	if goos == "windows" {
		return append([]syscall.Errno{target}, windowsCodes[target]...)
	}
	return []syscall.Errno{target}
}
