//go:build !unix

package main

// keepRunningInBackground does nothing, since only Unix stops a background job that reads its terminal.
func keepRunningInBackground() {}
